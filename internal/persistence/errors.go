package persistence

import "errors"

var (
	// ErrTxDone means that the transaction was committed or rolled back.
	ErrTxDone = errors.New("transaction is already committed or rolled back")
	// ErrBadData means that the data for ImportData is not in the shape of ExportData.
	ErrBadData = errors.New("invalid import data")
)
