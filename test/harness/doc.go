// Package harness runs real Konsul processes for the black-box suites.
//
// It uses the program only through its command line, its environment and its HTTP interface, and
// imports only its public Go client. So the suites test what a user of the binary gets. Every
// process has a parent-death signal and is ended by t.Cleanup: a test run that is killed leaves no
// processes.
//
// This package is not meant for other modules: its API may change in any release.
package harness
