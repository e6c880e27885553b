// Package localapi tells a command how to reach the node on the same machine.
//
// The health check of a container has the node's environment, but not its flags or its
// configuration file. The node therefore writes its address to a file in the data directory.
package localapi

import (
	"net"
	"os"
	"path/filepath"
	"strings"
)

// fileName is the file in the data directory. It has the fields of an Endpoint, one per line.
const fileName = "api-address"

// Endpoint describes the API of a node.
type Endpoint struct {
	Addr              string // host:port, or https://host:port
	CertFile, KeyFile string // empty without HTTPS
}

// Write records e in dataDir. It makes the paths absolute, and does not sync the file.
func Write(dataDir string, e Endpoint) error {
	lines := e.Addr + "\n"
	if e.CertFile != "" {
		lines += absolute(e.CertFile) + "\n" + absolute(e.KeyFile) + "\n"
	}
	return os.WriteFile(filepath.Join(dataDir, fileName), []byte(lines), 0o600)
}

// Read returns the endpoint that Write has recorded in dataDir.
func Read(dataDir string) (Endpoint, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, fileName))
	if err != nil {
		return Endpoint{}, err
	}
	var lines [3]string
	copy(lines[:], strings.Split(string(text), "\n"))
	return Endpoint{Addr: strings.TrimSpace(lines[0]), CertFile: lines[1], KeyFile: lines[2]}, nil
}

// Reachable returns an address at which a listener can be reached: the loopback address if it
// listens on all.
func Reachable(host, port string) string {
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}
