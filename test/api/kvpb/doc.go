// Package kvpb is generated from client/wire/kvproto/kv.proto. Tests use it to check that the
// server and the client follow the published schema.
package kvpb
