package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/syntax"
)

// checkItems checks the keys of a source whose endings name a language. It needs no cluster.
func checkItems(ctx context.Context, items map[string][]byte) error {
	var edits []syntax.Edit
	for _, key := range slices.Sorted(maps.Keys(items)) {
		edits = append(edits, syntax.Edit{Key: key, New: items[key]})
	}
	return checkSyntax(ctx, edits)
}

// checkEdits checks the updated keys of a plan in the language of their stored values.
func (a *applyCommand) checkEdits(ctx context.Context, plan []client.Difference) error {
	if a.noVerify || a.fromBackup {
		return nil
	}
	var edits []syntax.Edit
	for _, d := range plan {
		if d.Before != nil && d.After != nil {
			edits = append(edits, syntax.Edit{Key: d.Key, Old: d.Before.Value, New: d.After.Value})
		}
	}
	if err := checkSyntax(ctx, edits); err != nil {
		return invalidSource(err)
	}
	return nil
}

// checkSyntax returns an error with a line for each of the first keys that do not parse.
func checkSyntax(ctx context.Context, edits []syntax.Edit) error {
	const maxNamed = 100
	var lines []string
	for _, edit := range edits {
		if len(lines) == maxNamed {
			lines = append(lines, "the remaining keys are not checked")
			break
		}
		problem := edit.Check(ctx)
		if problem != nil {
			lines = append(lines, fmt.Sprintf("%q %s", edit.Key, problem))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	lines = append(lines, "nothing is written; correct the source, or add --no-verify to accept it as it is")
	return errors.New(strings.Join(lines, "\n"))
}
