// Package conns bounds the resources of silent clients, which are clients with idle connections,
// incomplete requests or unread responses. When connections or memory run out, the client that has
// been silent for longest is disconnected. If none is silent, the address with the most connections
// loses one to an address with fewer.
package conns
