package wire

import "fmt"

// UndoCommand returns a shell command that reverts the change with an index. flags is appended as
// it is. The command line and the console show the result with the change that it undoes.
func UndoCommand(index uint64, flags string) string {
	return fmt.Sprintf("konsul kv undo %d%s", index, flags)
}
