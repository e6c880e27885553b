//go:build !linux

package kvdir

import "errors"

// This system has none of the shortcuts of shortcuts_linux.go and tripwire_linux.go.

const noAccessTime = 0

func (*folder) renameIfFree(string, *folder, string) bool { return false }
func (*folder) localDevice() uint64                       { return 0 }
func (*folder) syncFileSystem() error                     { return errors.ErrUnsupported }

type tripwire struct{}

func (*tripwire) arm()          {}
func (*tripwire) disarm()       {}
func (*tripwire) cover(*folder) {}
func (*tripwire) expect()       {}
func (*tripwire) intact() bool  { return false }
