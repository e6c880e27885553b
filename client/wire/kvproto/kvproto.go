// Package kvproto has the messages of kv.proto, for the server and the client. make generate writes
// the other files.
//
// Use the methods that end in VT, which vtprotobuf generates. With package proto instead, lists
// take 1.4 times the CPU time of the servers, and their rate falls by a fifth:
//
//	make bench ARGS='-systems konsul,konsul-before -workloads list'
//
// Unlike package proto, these methods do not check that a string is UTF-8.
//
// This package is not meant for other modules: its API may change in any release.
package kvproto

// ContentType is the media type of the messages.
const ContentType = "application/protobuf"

// Response is a GetResponse, a Page or BulkResults.
type Response interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
	// GetComplete returns false if the response was cut off.
	GetComplete() bool
}
