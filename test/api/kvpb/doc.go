// Package kvpb is generated from client/wire/kvproto/kv.proto. Tests use it to check that the
// server and the client follow the published schema.
//
// This package is not meant for other modules: its API may change in any release.
package kvpb
