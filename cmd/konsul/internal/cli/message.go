package cli

import (
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"
)

func registerMessage(cmd *cobra.Command, message *string) {
	const help = "the reason for the change, which 'kv log' shows; up to 256 bytes"
	cmd.Flags().StringVarP(message, "message", "m", "", help)
}

// withMessage replaces the message of a transaction in JSON, unless message is empty.
func withMessage(cmd *cobra.Command, doc []byte, message string) ([]byte, error) {
	if message == "" {
		return doc, nil
	}
	var txn map[string]jsontext.Value
	if err := json.Unmarshal(doc, &txn); err != nil || txn == nil {
		return nil, usage(cmd, "the transaction must be an object")
	}
	quoted, err := json.Marshal(message)
	if err != nil {
		return nil, usage(cmd, "--message must be UTF-8")
	}
	txn["message"] = quoted
	return json.Marshal(txn)
}

// trimMessages removes the last column of a table with a header if no change has a message.
func trimMessages(rows [][]string) [][]string {
	last := len(rows[0]) - 1
	if slices.ContainsFunc(rows[1:], func(row []string) bool { return row[last] != "" }) {
		return rows
	}
	for i := range rows {
		rows[i] = rows[i][:last]
	}
	return rows
}
