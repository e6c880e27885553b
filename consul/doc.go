// Package consul and those below it have everything that lets Konsul replace HashiCorp Consul. The
// rest of the program does not depend on them: only cmd and server import them, in their files
// named consul*.go.
//
// There are three features:
//
//   - v1 is Consul's HTTP API.
//   - hostagent is the program that replaces Consul's agent on each host.
//   - migrate copies keys, services and ACLs from a running Consul.
//
// The other packages are their parts:
//
//   - catalog has the operations on the registry that only these features use.
//   - edit has the rules for changing records by node-local ids.
//   - aclrules translates the rules of Consul's policies.
//   - forward passes requests from a host agent on to the servers.
//   - hostapi has the requests of a host agent itself; [HostRoutes] serves them.
//
// This package is not meant for other modules: its API may change in any release.
package consul
