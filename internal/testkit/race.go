//go:build race

package testkit

func init() { raceDetector = true }
