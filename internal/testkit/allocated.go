package testkit

import "runtime"

// Allocated returns the bytes that the whole process allocates while fn runs. A test that uses it
// must not run in parallel with others.
func Allocated(fn func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}
