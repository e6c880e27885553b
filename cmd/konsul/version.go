package main

import "runtime/debug"

// version is set by the linker (see the Makefile).
var version string

// programVersion returns the version that the linker has set, or else the one of the build
// information (go install module@version, go build in a checkout).
func programVersion() string {
	if version != "" {
		return version
	}
	if commit := revision(); commit != "" {
		return "dev-" + commit
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "dev"
}

// revision returns the start of the hash of the program's commit; "" if the build does not have it.
func revision() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && len(s.Value) >= 12 {
				return s.Value[:12]
			}
		}
	}
	return ""
}
