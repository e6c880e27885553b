//go:build !linux

package fair

import "net"

// DeferAccept has an effect only on Linux.
func DeferAccept(net.Listener) {}
