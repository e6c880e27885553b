package cli

import "github.com/neogan74/konsul/internal/testkit"

func init() { completionTime = testkit.Timeout }
