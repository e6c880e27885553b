//go:build failpoints

package main

import (
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat/formattest"
)

func init() {
	if failpoint.On("format.next") {
		formattest.Enable()
	}
}
