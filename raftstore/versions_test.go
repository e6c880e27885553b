package raftstore

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStoreRefusesUntestedVersions(t *testing.T) {
	const path = "github.com/hashicorp/raft"
	module := &debug.Module{Path: path, Version: "v1.99.0"}
	readBuildInfo = func() (*debug.BuildInfo, bool) { return &debug.BuildInfo{Deps: []*debug.Module{module}}, true }
	defer func() { readBuildInfo = debug.ReadBuildInfo }()

	_, err := OpenEmbedded("", false, nil)
	require.ErrorContains(t, err, path+" v1.99.0")
	require.ErrorContains(t, err, path+"@"+testedVersions[path])

	module.Replace = &debug.Module{Path: path, Version: testedVersions[path]}
	require.NoError(t, checkVersions(), "after the advice of the error")
	module.Replace = &debug.Module{Path: "../raft"}
	require.NoError(t, checkVersions(), "with a directory")
}

func TestTheTestedVersionsAreThoseOfGoModAndTheGuide(t *testing.T) {
	goMod, err := os.ReadFile("../go.mod")
	require.NoError(t, err)
	guide, err := os.ReadFile("../docs/embedding.md")
	require.NoError(t, err)

	documented := map[string]string{}
	tableRow := regexp.MustCompile("`(github.com/.+)` \\| (v[0-9.]+)")
	for _, row := range tableRow.FindAllStringSubmatch(string(guide), -1) {
		path, version := row[1], row[2]
		documented[path] = version
		require.Contains(t, string(goMod), path+" "+version+"\n")
	}
	require.Subset(t, documented, testedVersions)
	require.Contains(t, documented, "github.com/hashicorp/go-metrics")
}
