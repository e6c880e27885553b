package main

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestARefusedBackupIsLoggedAndCountedInV1(t *testing.T) {
	t.Parallel()
	checkReportsOfBackups(t, []backupRequest{
		{"GET", "/v1/snapshot", "other.example", "", 403, "host_not_allowed"},
	})
}

func TestANewClusterServesAsSoonAsItIsReadyInV1(t *testing.T) {
	testkit.Long(t)
	sendAsSoonAsReady(t, []firstRequest{
		{"PUT", "/v1/session/create", `{}`, 200},
		{"PUT", "/v1/agent/service/register", `{"Name":"web"}`, 200},
	})
}
