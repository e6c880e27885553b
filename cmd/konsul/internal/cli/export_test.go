package cli

import "github.com/neogan74/konsul/internal/testkit"

func init() { completionTime = testkit.Timeout }

// LookupHost points to the resolver of the commands.
var LookupHost = &lookupHost

// CurrentUser points to the function that finds the user of a command.
var CurrentUser = &currentUser
