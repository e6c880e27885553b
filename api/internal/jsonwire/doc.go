// Package jsonwire appends JSON to a buffer, without reflection and allocations. It is for keys,
// values, events and the responses of /v1. Package jsonbody handles all other JSON.
package jsonwire
