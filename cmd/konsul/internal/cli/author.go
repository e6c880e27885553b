package cli

import (
	"os"
	"os/user"
	"strconv"

	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/client/wire"
)

// currentUser is a variable for tests.
var currentUser = user.Current

// StatedName returns the name that a command states: the value of clientenv.AuthorVar, even an
// empty one, or else the user's name. A user without a valid name, as in many containers, gets a
// name such as "uid-65532".
func StatedName() (string, error) {
	if _, isSet := os.LookupEnv(clientenv.AuthorVar); isSet {
		return clientenv.Author()
	}
	u, err := currentUser()
	if err == nil && u.Username != "" && wire.CheckAuthor(u.Username) == nil {
		return u.Username, nil
	}
	return "uid-" + strconv.Itoa(os.Getuid()), nil
}
