package cli

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func txnCommand() *cobra.Command {
	f := &kvFlags{}
	var guarded bool
	var message string
	cmd := &cobra.Command{
		Use:   "txn FILE|-",
		Short: "Run a transaction",
		Long: "Run a transaction in the JSON format of `POST /txn`. If all conditions in\n" +
			"`compare` hold, the operations in `then` run atomically. Otherwise those in\n" +
			"`else` run. The output names the branch. If a condition does not hold and\n" +
			"`else` has no operation, nothing is written and the exit status is 1.\n\n" +
			"With --guard, the transaction must have no `else`.",
		Example: "  konsul txn move.json\n" +
			"  echo '{\"compare\":[{\"key\":\"lock\",\"target\":\"exists\",\"op\":\"=\",\"value\":false}],\n" +
			"         \"then\":[{\"op\":\"set\",\"key\":\"lock\",\"value\":\"me\"}],\n" +
			"         \"else\":[{\"op\":\"get\",\"key\":\"lock\"}]}' | konsul txn -",
		Args: args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			doc, err := readDocument(cmd, args[0])
			if err != nil {
				return err
			}
			return f.run(cmd, "txn "+args[0], func(c *client.Client) error {
				result, err := commitDocument(cmd, c, doc, guarded, client.Message(message))
				if err != nil {
					return err
				}
				if result.Succeeded || len(result.Results) > 0 { // each operation has a result
					return printTxn(cmd.OutOrStdout(), result, f.json)
				}
				if f.json { // tells a false comparison from other failures
					if err := printJSON(cmd.OutOrStdout(), result); err != nil {
						return err
					}
				}
				return fmt.Errorf("nothing was written: compare[%d] does not hold; read the keys again and decide",
					result.FailedCompare)
			})
		},
	}
	f.register(cmd, defaultTimeout)
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON")
	cmd.Flags().BoolVar(&guarded, "guard", false, guardHelp)
	registerMessage(cmd, &message)
	return cmd
}

func readDocument(cmd *cobra.Command, name string) ([]byte, error) {
	doc, err := readInput(cmd, name, wire.MaxTxnBytes)
	if err != nil {
		return nil, explain("reading the transaction", err)
	}
	// This also refuses a repeated field, which --guard would drop before the node sees it.
	err = json.Unmarshal(doc, new(jsontext.Value))
	if err != nil {
		return nil, usage(cmd, "txn %s: it is not valid JSON: %s", name, jsonProblem(err))
	}
	return doc, nil
}

func printTxn(out io.Writer, result client.TxnResult, asJSON bool) error {
	if asJSON {
		return printJSON(out, result)
	}
	branch := "then"
	if !result.Succeeded {
		branch = "else"
	}
	if _, err := fmt.Fprintf(out, "%q ran (index %d)\n", branch, result.Index); err != nil {
		return err
	}
	rows := [][]string{}
	for i, r := range result.Results {
		rows = append(rows, []string{fmt.Sprintf("%d:", i), describeResult(r)})
	}
	return table(out, rows)
}

func describeResult(r client.OpResult) string {
	switch {
	case r.Found, len(r.Entry.Value) > 0: // a get or an add
		return fmt.Sprintf("%s = %s", readable([]byte(r.Entry.Key)), readable(r.Entry.Value))
	case r.AtLeast:
		return fmt.Sprintf("at least %d deleted", r.Deleted)
	case r.Deleted > 0:
		return fmt.Sprintf("%d deleted", r.Deleted)
	case r.Entry.ModifyIndex > 0:
		return fmt.Sprintf("%s is set", readable([]byte(r.Entry.Key)))
	}
	return "nothing there"
}
