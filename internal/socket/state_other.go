//go:build !linux

package socket

import "net"

func kernelState(net.Conn) State { return State{} }
