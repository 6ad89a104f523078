package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/declared"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/yamlfile"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
)

func applyCommand(a *app) *cobra.Command {
	var path string
	var kinds []string
	var ok consent
	var o declared.Options
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Make topics, users, ACLs and quotas match a YAML file", Args: requireArgs(),
		Long: `Make the topics, users, ACLs and quotas of a cluster match a YAML file. The command prints the
differences, has the cluster validate them, and then applies them. It removes nothing without --delete.
If it would delete a topic, or records by a setting, it shows their count, and changes nothing without --apply.

  topics:
    - {name: orders, partitions: 12, replicationFactor: 3, config: {retention.ms: 7d}}
  users:
    - {name: shop, passwordFile: shop.password}    # or passwordEnv: VARIABLE
  acls:
    - {principal: "User:shop", topic: orders, operations: [read, write]}
  quotas:
    - {user: shop, config: {producer_byte_rate: 10MiB}}
  keep:                                            # what --delete leaves alone
    topics: ["connect-*"]
    users: [node]`,
		Example: "  moldau apply -f cluster.yaml --dry-run\n  moldau apply -f cluster.yaml --delete acls,quotas",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, kind := range kinds {
				if o.Delete = append(o.Delete, declared.Kind(kind)); !slices.Contains(declared.Kinds, declared.Kind(kind)) {
					return usageErrorf("--delete %s: use a comma-separated list of topics, settings, users, acls and quotas", kind)
				}
			}
			file, err := readDeclaredFile(path, cmd.InOrStdin())
			if err != nil {
				return err
			}
			// --timeout limits only single requests, because a file can have thousands of users.
			return a.runWithClient(cmd, func(_ context.Context, cl *client.Client) error { return a.applyFile(cmd, cl, file, o, ok) })
		},
	}
	c.Flags().StringVarP(&path, "file", "f", "", "the YAML `file`, or - for standard input")
	ok.registerFlagsForLoss(c)
	c.Flags().StringSliceVar(&kinds, "delete", nil, "delete resources of these `kinds` that are not in the file: topics, settings, users, acls, quotas")
	c.Flags().BoolVar(&o.SetPasswords, "set-passwords", false, "set all passwords without comparing them, which disconnects these users")
	return a.addFormatFlag(c)
}

func readDeclaredFile(path string, stdin io.Reader) (*declared.File, error) {
	var text []byte
	var err error
	switch path {
	case "":
		return nil, usageErrorf("specify the YAML file with -f; see moldau apply --help")
	case "-":
		text, err = textfile.ReadAll(stdin, "standard input", yamlfile.MaxBytes)
	default:
		text, err = textfile.Read(path, yamlfile.MaxBytes)
	}
	if err != nil {
		return nil, &UsageError{err}
	}
	file, err := declared.Parse(text, declared.Secrets{Getenv: os.Getenv, ReadFile: func(name string) ([]byte, error) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(path), name)
		}
		return textfile.ReadFile(name)
	}})
	if err != nil {
		return nil, usageErrorf("nothing was changed, because of errors in %s:\n  %s", path, strings.ReplaceAll(err.Error(), "\n", "\n  "))
	}
	return file, nil
}

func (a *app) applyFile(cmd *cobra.Command, cl *client.Client, file *declared.File, o declared.Options, ok consent) error {
	ctx, w := cmd.Context(), a.textOutput(cmd)
	settings, err := a.security.clientSettings()
	if err != nil {
		return err
	}
	o.Login = client.LoginName(settings)
	var try declared.PasswordTester
	if !o.SetPasswords {
		try = func(ctx context.Context, user, password string) (bool, error) {
			ctx, cancel := context.WithTimeout(ctx, a.timeout)
			defer cancel()
			return client.TryPassword(ctx, settings, user, password, kgo.SeedBrokers(strings.Split(a.bootstrap, ",")...), kgo.ClientID("moldau-cli"))
		}
	}
	state, err := declared.Observe(ctx, cl, file, try)
	if err != nil {
		return err
	}
	plan := declared.NewPlan(file, state, o)
	if err := plan.Check(ctx, cl); err != nil {
		return err
	}
	if err := plan.CountLosses(ctx, cl); err != nil && !ok.isGiven() {
		return err
	}
	err = cmp.Or(printDifference(w, plan), plan.Err())
	switch {
	case err != nil:
	case len(plan.Changes) == 0:
		fmt.Fprintln(w, "There is nothing to change.")
	case ok.dryRun:
		fmt.Fprintln(w, "This is a preview. Remove --dry-run to apply it.")
	case len(plan.Losses) > 0 && !ok.apply:
		err = ok.endPreview(a.bootstrap)
	default:
		// The first flush refuses before anything has changed. The second takes the records that have come during the other changes.
		flush := func() error { return a.flushBeforeDeletion(cmd, cl, plan.DeletedTopics()) }
		if err = flush(); err != nil {
			err = fmt.Errorf("nothing was changed: %w", err)
		} else if err = plan.Apply(ctx, cl, flush); err != nil {
			err = errors.New(a.addErrorHint(err).Error() + "; some changes may already be applied, and running the command again resumes from here")
		} else {
			fmt.Fprintln(w, "done")
		}
	}
	if a.format == "json" {
		return cmp.Or(err, writeJSON(cmd.OutOrStdout(), struct {
			*declared.Plan

			Applied bool `json:"applied"`
		}{plan, err == nil && !ok.dryRun}))
	}
	return err
}

func printDifference(w io.Writer, plan *declared.Plan) (err error) {
	if len(plan.Changes) > 0 {
		t := newTable("ACTION", "KIND", "NAME", "DETAILS")
		for _, c := range plan.Changes {
			details := c.What
			if values := strings.Join(slices.DeleteFunc([]string{c.From, c.To}, func(v string) bool { return v == "" }), " -> "); values != "" {
				details = strings.TrimPrefix(details+": "+values, ": ")
			}
			t.addRow(c.Action, strings.TrimSuffix(string(c.Kind), "s"), c.Name, details)
		}
		for _, l := range plan.Losses {
			t.addRow(declared.Delete, recordsKind, l.Topic, l.String())
		}
		err = t.writeText(w)
	}
	printNotes(w, plan.Notes)
	const shown = 5
	for _, kind := range declared.Kinds {
		var names []string
		for _, c := range plan.Undeclared {
			if c.Kind == kind {
				names = append(names, strings.TrimSuffix(c.Name+": "+c.What, ": "))
			}
		}
		if len(names) > shown {
			names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
		}
		if len(names) > 0 {
			fmt.Fprintf(w, "note: these %s are not in the file, and are kept unless you add --delete %[1]s: %s\n", kind, strings.Join(names, "; "))
		}
	}
	return err
}
