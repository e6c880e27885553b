package freeport

import (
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
