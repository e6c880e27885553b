package freeport

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAReservedPortIsNotGivenOutAgain(t *testing.T) {
	port := Reserve(t)
	_, err := reserve(port)
	require.Error(t, err)
	ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	require.NoError(t, err)
	require.NoError(t, ln.Close())
}

func TestCheckFindsAListener(t *testing.T) {
	port := Reserve(t)
	addr := fmt.Sprint("127.0.0.1:", port)
	ln, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	require.ErrorContains(t, Check(addr), addr+" is not free")

	client, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	server, err := ln.Accept()
	require.NoError(t, err)
	require.Equal(t, client.LocalAddr().String(), server.RemoteAddr().String(), "Check has connected")
	require.NoError(t, errors.Join(server.Close(), client.Close(), ln.Close()))
	require.NoError(t, Check(addr), "a closed connection leaves the port free")
}
