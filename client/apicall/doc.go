// Package apicall sends requests to the HTTP API of a cluster. It chooses a node, classifies each
// failure, and repeats a request if that is safe. Package client and the host agent's package
// hostapi build their calls on it. See client/DESIGN.md.
//
// Programs import it through package client, so it must not depend on other modules.
//
// This package is not meant for other modules: its API may change in any release.
package apicall
