package wire

// The limits in bytes for JSON that the command line also checks.
const (
	// MaxTxnBytes bounds the body of a transaction or a batch.
	MaxTxnBytes = 8 << 20
	// MaxImportRecordBytes bounds one value, instance or node of an import. JSON can take six bytes
	// for each byte of the largest value.
	MaxImportRecordBytes = 3<<20 + 4<<10
)
