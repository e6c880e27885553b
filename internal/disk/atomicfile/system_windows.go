package atomicfile

import "os"

// Windows does not remove a file that a process has open. That protects it from Sweep, as the
// lock does on other systems.
func lock(*os.File) error { return nil }

func claim(*os.Root, string) (release func(), abandoned bool) { return func() {}, true }

// On Windows the name becomes durable with the file.
func syncDir(*os.Root, string) error { return nil }
