package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

func sessionCommand() *cobra.Command {
	f := &kvFlags{}
	cmd := group("session", "Create, renew and end sessions, which can hold keys",
		"Create, renew and end sessions. A session holds keys (konsul kv put --acquire) until it\n"+
			"releases them, is destroyed, or has not been renewed for its TTL. `konsul lock` manages a session\n"+
			"for one command. Only tokens with the name of its owner, and operators, may use or end a session.",
		sessionCreate(f), sessionRenew(f), sessionDestroy(f), sessionEndDelay(f), sessionGet(f), sessionList(f))
	f.register(cmd, defaultTimeout)
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

func sessionCreate(f *kvFlags) *cobra.Command {
	var spec client.SessionSpec
	var behavior string
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a session and print its id",
		Long: "Create a session and print its id. When it is destroyed or expires, its keys are\n" +
			"released or deleted, and no other session may acquire them during the lock delay.",
		Example: "  konsul session create --ttl 30s --name backup\n" +
			"  SESSION=$(konsul session create --ttl 1m) && konsul kv put jobs/backup busy --acquire $SESSION",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if behavior != string(client.ReleaseKeys) && behavior != string(client.DeleteKeys) {
				return usage(cmd, "--behavior %q: it must be release or delete", behavior)
			}
			spec.Behavior = client.Behavior(behavior)
			if cmd.Flags().Changed("lock-delay") && spec.LockDelay == 0 {
				spec.LockDelay = -1 // 0 would mean the default
			}
			return f.run(cmd, "session create", func(c *client.Client) error {
				session, err := c.CreateSession(cmd.Context(), spec)
				if err != nil {
					return err
				}
				doc := map[string]any{"id": session.ID, "modify_index": session.ModifyIndex}
				if spec.TTL > 0 {
					doc["ttl"] = spec.TTL.String()
				}
				return f.done(cmd, doc, session.ID)
			})
		},
	}
	DurationVar(cmd.Flags(), &spec.TTL, "ttl", 0,
		"how long it lives without being renewed (default: until it is destroyed)")
	cmd.Flags().StringVar(&spec.Name, "name", "", "a human-readable name")
	cmd.Flags().StringVar(&behavior, "behavior", string(client.ReleaseKeys),
		"what happens to its keys when it ends: release or delete")
	DurationVar(cmd.Flags(), &spec.LockDelay, "lock-delay", 0,
		"how long nobody can acquire its keys after it is lost (default 15s)")
	CompleteValues(cmd, "behavior", "release", "delete")
	return cmd
}

func sessionRenew(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:               "renew ID",
		Short:             "Restart the TTL of a session",
		Long:              "Restart the TTL of a session. Exits with 3 if it has ended.",
		Example:           "  konsul session renew $SESSION",
		Args:              args(1, 1),
		ValidArgsFunction: completeSessions(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "session renew "+readable([]byte(args[0])), func(c *client.Client) error {
				if err := c.RenewSession(cmd.Context(), args[0]); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"id": args[0]}, args[0]+" is renewed")
			})
		},
	}
}

func sessionDestroy(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "destroy ID",
		Short: "End a session",
		Long: "End a session: its keys are released or deleted, and no other session may acquire them during the\n" +
			"lock delay. Exits with 3 if it has ended already.",
		Example:           "  konsul session destroy $SESSION",
		Args:              args(1, 1),
		ValidArgsFunction: completeSessions(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "session destroy "+readable([]byte(args[0])), func(c *client.Client) error {
				if err := c.DestroySession(cmd.Context(), args[0]); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"id": args[0]}, args[0]+" is destroyed")
			})
		},
	}
}

func sessionEndDelay(f *kvFlags) *cobra.Command {
	var prefix, all bool
	cmd := &cobra.Command{
		Use:   "end-delay KEY|--all",
		Short: "End the lock delay of a key",
		Long: "End the lock delay of a key, so that a session can acquire it at once. Make sure\n" +
			"first that the former holder has stopped. The token needs `sessions: write` and\n" +
			"`cluster: write`.",
		Example: "  konsul session end-delay shop/leader\n  konsul session end-delay shop/ --prefix",
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var key string
			if len(args) > 0 {
				key = args[0]
			}
			if all == (key != "") {
				return usage(cmd, "give either a key or --all")
			}
			return f.run(cmd, "session end-delay", func(c *client.Client) error {
				ended, err := endDelays(cmd.Context(), c, key, prefix || all)
				if err != nil {
					return err
				}
				if ended == 0 {
					hintUnusedPattern(cmd, c, key)
				}
				text := plural(ended, "lock delay is", "lock delays are") + " ended"
				return f.done(cmd, map[string]any{"ended": ended}, text)
			})
		},
	}
	cmd.Flags().BoolVar(&prefix, "prefix", false, "end the delays of all keys that begin with KEY")
	cmd.Flags().BoolVar(&all, "all", false, "end the delays of all keys")
	return cmd
}

func endDelays(ctx context.Context, c *client.Client, key string, isPrefix bool) (int, error) {
	if isPrefix {
		return c.EndLockDelays(ctx, key)
	}
	ended, err := c.EndLockDelay(ctx, key)
	if !ended {
		return 0, err
	}
	return 1, err
}

func sessionGet(f *kvFlags) *cobra.Command {
	var read readFlags
	cmd := &cobra.Command{
		Use:               "get ID",
		Short:             "Show a session",
		Long:              "Show a session. Exits with 3 if it has ended.",
		Example:           "  konsul session get $SESSION --json",
		Args:              args(1, 1),
		ValidArgsFunction: completeSessions(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "session get "+readable([]byte(args[0])), func(c *client.Client) error {
				session, err := c.Session(cmd.Context(), args[0], read.options()...)
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), session)
				}
				return printSessions(cmd.OutOrStdout(), []client.Session{session})
			})
		},
	}
	registerStale(cmd, &read.stale)
	return cmd
}

func sessionList(f *kvFlags) *cobra.Command {
	var read readFlags
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the sessions",
		Example: "  konsul session list\n  konsul session list --json",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd, "session list", func(c *client.Client) error {
				sessions, err := c.Sessions(cmd.Context(), read.options()...)
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"sessions": list0(sessions)})
				}
				return printSessions(cmd.OutOrStdout(), sessions)
			})
		},
	}
	registerStale(cmd, &read.stale)
	return cmd
}

func printSessions(out io.Writer, sessions []client.Session) error {
	if len(sessions) == 0 {
		return nil
	}
	rows := [][]string{{"ID", "NAME", "OWNER", "TTL", "EXPIRES IN", "BEHAVIOR", "LOCK DELAY", "KEYS", "NODE"}}
	for _, s := range sessions {
		ttl, expires := "-", "-"
		if s.TTL > 0 {
			ttl = s.TTL.String()
			expires = s.ExpiresIn.Round(100 * time.Millisecond).String()
		}
		rows = append(rows, []string{
			s.ID, dash(s.Name), dash(readable([]byte(s.Owner))), ttl, expires, string(s.Behavior), s.LockDelay.String(),
			fmt.Sprint(s.Held), dash(s.Node),
		})
	}
	return table(out, rows)
}
