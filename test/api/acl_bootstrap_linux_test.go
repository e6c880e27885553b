package api_test

import (
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

func TestAnotherUserGetsNoFirstToken(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a socket to another user")
	}
	t.Parallel()
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, apitest.NewLocal(t), nil)
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
		_ = c.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), 12345, -1) })
		return err
	}}
	other := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
	response, err := other.Post(s.HTTP.URL+"/acl/bootstrap", "", nil)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusForbidden, response.StatusCode)
	require.Contains(t, string(body), "not to user 12345")

	s.Post("/acl/bootstrap", "").Want(201)
}
