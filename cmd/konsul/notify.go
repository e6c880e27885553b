//go:build !windows

package main

import (
	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
)

// notifyReady tells systemd that the API accepts connections, which completes `systemctl start`.
// Without systemd it does nothing.
//
// The caller must not wait for a leader or for servers first. The first node of a new cluster has
// no leader until the others start, and a script that starts them in turn would wait forever.
func notifyReady(log hclog.Logger) {
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		log.Warn("reporting the start to systemd failed, so it may keep waiting: check NOTIFY_SOCKET", "error", err)
	}
}
