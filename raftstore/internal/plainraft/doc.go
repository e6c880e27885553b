// Package plainraft has only tests. Each shows, without Konsul's code, a behavior of hashicorp/raft
// that can lose data or return wrong data. A test passes while the library has that behavior. If it
// fails after an upgrade, its message names the workaround that can go.
//
// See "Workarounds for Raft" in docs/dependencies.md.
package plainraft
