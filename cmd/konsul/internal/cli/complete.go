package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

// completionTime bounds a request for completions. Tests raise it.
var completionTime = time.Second

// A shell inserts a completion without quotes, and evaluates the line at the next Tab. So a stored
// name with backticks would run as a command, and one that begins with a dash would be a flag.
var (
	plainName = regexp.MustCompile(`^[\pL\pN_./][\pL\pM\pN_./:@+-]*$`)
	notPlain  = regexp.MustCompile(`[^\pL\pM\pN_./:@+-]+`)
)

// plainCompletions drops the names that are not plain, and replaces other characters in the
// descriptions with spaces. Every completion that comes from a node must pass through it.
func plainCompletions(all []cobra.Completion) (plain []cobra.Completion) {
	for _, completion := range all {
		name, description, _ := strings.Cut(completion, "\t")
		if plainName.MatchString(name) {
			plain = append(plain, cobra.CompletionWithDesc(name, notPlain.ReplaceAllString(description, " ")))
		}
	}
	return plain
}

// hasTab reports whether a key would be mistaken for a name with a description.
func hasTab(key string) bool { return strings.Contains(key, "\t") }

// completeKeys completes keys up to the next "/", if a node is running.
func completeKeys(f *kvFlags) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		const none = cobra.ShellCompDirectiveNoFileComp
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // the value of a put may be a file
		}
		c, err := f.quietClient()
		if err != nil {
			return nil, none
		}
		ctx, cancel := context.WithTimeout(context.Background(), completionTime)
		defer cancel()
		o := client.ListOptions{Prefix: typed, Separator: "/", PageSize: 200}
		page, err := c.ListKeys(ctx, o, client.Stale())
		if err != nil {
			return nil, none
		}
		return plainCompletions(slices.DeleteFunc(page.Keys, hasTab)), none | cobra.ShellCompDirectiveNoSpace
	}
}

// completeNodes completes the ids of the cluster's nodes.
func completeNodes(f *kvFlags) cobra.CompletionFunc {
	return completeFirst(f, func(ctx context.Context, c *client.Client) (ids []string, _ error) {
		peers, err := c.Cluster().Peers(ctx)
		for _, p := range peers {
			ids = append(ids, cobra.CompletionWithDesc(p.ID, role(p)))
		}
		return ids, err
	})
}

// completeServices completes the names of services.
func completeServices(f *kvFlags) cobra.CompletionFunc {
	return completeFirst(f, func(ctx context.Context, c *client.Client) ([]string, error) {
		return c.Services(ctx, client.Stale())
	})
}

// completeSessions completes the ids of sessions.
func completeSessions(f *kvFlags) cobra.CompletionFunc {
	return completeFirst(f, func(ctx context.Context, c *client.Client) (ids []string, _ error) {
		sessions, err := c.Sessions(ctx, client.Stale())
		for _, s := range sessions {
			ids = append(ids, cobra.CompletionWithDesc(s.ID, s.Name))
		}
		return ids, err
	})
}

// completeFirst completes the first argument with the results of ask.
func completeFirst(f *kvFlags, ask func(context.Context, *client.Client) ([]string, error)) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		const none = cobra.ShellCompDirectiveNoFileComp
		c, err := f.quietClient()
		if err != nil || len(args) > 0 {
			return nil, none
		}
		ctx, cancel := context.WithTimeout(context.Background(), completionTime)
		defer cancel()
		found, err := ask(ctx, c)
		if err != nil {
			return nil, none
		}
		return plainCompletions(found), none
	}
}

// CompleteValues completes the values of a flag of cmd.
func CompleteValues(cmd *cobra.Command, flag string, values ...string) {
	err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	if err != nil {
		panic(err) // no such flag: a bug of the caller
	}
}
