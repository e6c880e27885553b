package command

import "slices"

// Len returns the number of compares and operations of t, in both branches.
func (t *Txn) Len() int { return len(t.Compare) + len(t.Then) + len(t.Else) }

func (m *Bulk) validate() error {
	total := 0
	for i, part := range m.Parts {
		if err := ValidateBulkPart(part); err != nil {
			return inList(err, "parts", i)
		}
		total += max(part.Len(), 1) // an empty part has a result, too
	}
	if total > MaxOps {
		return &LimitError{What: "operations and compares", Limit: MaxOps, Got: total}
	}
	return nil
}

// ValidateBulkPart returns an error unless a transaction is valid and may share its entry. Errors:
// *LimitError, *InvalidError.
func ValidateBulkPart(part *Txn) error {
	if part == nil {
		return &InvalidError{Problem: "is missing"}
	}
	if err := part.validate(); err != nil {
		return err
	}
	if part.Message != "" || part.Undoes != 0 || part.IsPart() { // an entry has one annotation
		return &InvalidError{Field: "message, undoes or change", Problem: "needs an entry of its own"}
	}
	if slices.ContainsFunc(part.Then, needsOwnEntry) || slices.ContainsFunc(part.Else, needsOwnEntry) {
		return &InvalidError{Field: "kind", Problem: "must be set, delete or add"}
	}
	return nil
}

// needsOwnEntry is true for gets, locks and deletions of prefixes. Their costs have a bound for one
// transaction, which many parts would multiply.
func needsOwnEntry(op *Op) bool {
	return op.Kind != Op_SET && op.Kind != Op_DELETE && op.Kind != Op_ADD
}
