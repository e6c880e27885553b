package datadir

import (
	"fmt"

	"github.com/neogan74/konsul/internal/disk/ioerr"
)

// EmbeddedID is the node id of every embedded store, and of no node.
const EmbeddedID = "embedded-engine"

// CheckOwner keeps embedded stores and nodes out of each other's directories; both usually use
// ./data. Such a store would write entries that the node's peers do not have, and a node could add
// members that the store cannot reach. It only reads dir. Errors: ErrWrongOwner.
func CheckOwner(dir string, embedded bool) error {
	id, err := NodeIDOf(dir)
	hasData := exists(dir, LogName) || exists(dir, SnapshotName) || exists(dir, engineName)
	switch {
	case embedded && ioerr.Fixable(err):
		return err
	case embedded && err != nil && hasData:
		return fmt.Errorf("%w: %s has no node id, but a folder %s, %s or %s that may be a node's: "+
			"give the store its own directory",
			ErrWrongOwner, dir, LogName, SnapshotName, engineName)
	case embedded && err == nil && id != EmbeddedID:
		return fmt.Errorf("%w: %s has the data of a Konsul node: "+
			"give the store its own directory, and use a backup to move data",
			ErrWrongOwner, dir)
	case !embedded && id == EmbeddedID:
		return fmt.Errorf("%w: %s has the data of an embedded store: "+
			"give the node its own directory, and use a backup to move data",
			ErrWrongOwner, dir)
	}
	return nil
}
