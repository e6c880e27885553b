//go:build !linux

package socket

import (
	"errors"
	"net"
)

func kernelPeerUser(net.Conn) (int, error) {
	return 0, errors.New("only Linux shows the user of a connection")
}
