// Package jsonwire appends parts of a JSON document to a buffer. It is for output that is sent
// while it is written, or whose size is bounded while it grows. Package jsonbody reads requests and
// sends complete responses.
package jsonwire
