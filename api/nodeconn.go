package api

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/neogan74/konsul/cluster"
)

// fromNode reports whether a node that looks for a cluster has sent the request. It has no token:
// it authenticates on the connection, which handOver gives to the port for nodes.
func (r *Request) fromNode() bool {
	isStatus := r.route.path == "/cluster/status" && r.r.Method == http.MethodGet
	if r.s.cfg.Nodes == nil || !isStatus {
		return false
	}
	return r.r.ProtoMajor == 1 && r.r.Header.Get("Upgrade") == cluster.NodeProtocol
}

// handOver confirms the upgrade, and passes the connection to Config.Nodes.
func (r *Request) handOver() error {
	conn, buffered, err := http.NewResponseController(r.w).Hijack()
	if err != nil {
		return fmt.Errorf("handing the connection over: %w", err)
	}
	r.status = http.StatusSwitchingProtocols
	_ = conn.SetDeadline(time.Now().Add(r.s.cfg.SendTimeout)) // the write fails if this does
	_, err = io.WriteString(conn,
		"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+cluster.NodeProtocol+"\r\n\r\n")
	if err == nil && buffered.Reader.Buffered() == 0 { // nodes wait for the response
		r.s.cfg.Nodes(conn)
		return nil
	}
	_ = conn.Close()
	return nil
}
