//go:build !linux

package writeback

import "os"

func beginRange(*os.File, int64, int64) error { return nil }

func awaitRange(*os.File, int64, int64) error { return nil }

func allocateRange(*os.File, int64, int64) {}
