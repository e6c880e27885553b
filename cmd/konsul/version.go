package main

import "runtime/debug"

// version is set by the linker (see the Makefile).
var version string

// programVersion returns the version that the linker has set, or else the one of the build
// information: the version of `go install module@version`, the tag of a checkout, or a
// pseudo-version with the commit of an untagged checkout.
func programVersion() string {
	if version != "" {
		return version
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
