//go:build !linux && !windows

package main

import "syscall"

// allowMissingAddress has an effect only on Linux.
func allowMissingAddress(string, string, syscall.RawConn) error { return nil }
