// Package cli has the commands of the konsul program that use the HTTP API, through package client.
//
// They print text, or JSON with --json. Execute
// prints the error of a command and returns its exit code:
//
//	0  done
//	1  failed
//	2  wrong usage: unknown command or flag, missing argument, bad value
//	3  the key (or node, service, session, check) does not exist
//	4  a dry run of kv apply, copy or move has found differences
//
// konsul lock returns the exit status of its command, or 125 if the lock was lost, 126 if the
// command cannot be run, and 127 if it does not exist.
package cli
