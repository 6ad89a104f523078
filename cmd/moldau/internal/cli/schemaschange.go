package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client/schemas"
)

func schemasDeleteCommand(a *app) *cobra.Command {
	var permanent bool
	var ok consent
	c := &cobra.Command{
		Use: "delete SUBJECT [VERSION]", Short: "Delete a subject, or one of its versions", Args: requireArgsBetween(1, 2),
		Long: "Delete a subject, or one of its versions. Consumers can still look up the schemas by id. With\n" +
			"--permanent they cannot, so records that use these schemas become unreadable.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) error {
				versions, err := findVersionsToDelete(ctx, a, cl, args, permanent)
				if err != nil {
					return err
				}
				var changes []change
				for _, v := range versions {
					what := fmt.Sprintf("version %d with the id %d", v.Version, v.ID)
					if permanent {
						what += ", permanently; records with this id can become unreadable"
					}
					changes = append(changes, change{"delete", "schema", args[0], what})
				}
				remove := func(permanent bool) error { return cl.DeleteSubject(ctx, args[0], permanent) }
				if len(args) == 2 {
					remove = func(permanent bool) error { return cl.DeleteVersion(ctx, args[0], versions[0].Version, permanent) }
				}
				return a.applyOrPreview(cmd, ok, "the registry "+withoutPasswords(a.registry.url), func() (err error) {
					if slices.ContainsFunc(versions, func(v schemas.Version) bool { return !v.Deleted }) {
						err = remove(false) // A registry removes for good only what is soft-deleted.
					}
					if err == nil && permanent {
						err = remove(true)
					}
					return err
				}, changes...)
			})
		},
	}
	c.Flags().BoolVar(&permanent, "permanent", false, "also remove the schemas permanently")
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}

func findVersionsToDelete(ctx context.Context, a *app, cl *schemas.Client, args []string, permanent bool) ([]schemas.Version, error) {
	number := 0
	if len(args) == 2 {
		v, err := findSchema(ctx, cl, "", args)
		if err != nil {
			return nil, err
		}
		number = v.Version
	}
	versions, err := readSubject(ctx, cl, args[0], a.timeout)
	versions = slices.DeleteFunc(versions, func(v schemas.Version) bool { return len(args) == 2 && v.Version != number || v.Deleted && !permanent })
	if err == nil && len(versions) == 0 {
		err = &NotFoundError{strings.Join(args, " ") + " is already deleted; --permanent removes it permanently"}
	}
	return versions, err
}

func withoutPasswords(urls string) string {
	return regexp.MustCompile(`//[^/]*@`).ReplaceAllString(urls, "//")
}

func schemasLevelCommand(a *app) *cobra.Command {
	var level string
	c := &cobra.Command{
		Use: "level [SUBJECT]", Short: "Show or set the compatibility level of a subject, or of the registry", Args: requireArgsBetween(0, 1),
		Example: "  moldau schemas level orders-value --to full-transitive",
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := cmp.Or(args...)
			if len(args) == 1 && subject == "" {
				return usageErrorf("the subject is empty; leave it out for the level of the registry")
			}
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) (err error) {
				if subject != "" { // A subject may get its level before its first schema, so this is no error.
					if _, err := cl.Versions(ctx, subject, true); schemas.StatusOf(err) == http.StatusNotFound {
						fmt.Fprintf(cmd.ErrOrStderr(), "warning: the subject %s has no schema yet\n", subject)
					}
				}
				if cmd.Flags().Changed("to") {
					level = strings.ReplaceAll(strings.ToUpper(level), "-", "_")
					err = cl.SetCompatibility(ctx, subject, level)
				} else {
					level, err = cl.Compatibility(ctx, subject)
				}
				if err != nil {
					return err
				}
				t := newTable("SUBJECT", "LEVEL")
				t.addRow(subject, level)
				return a.printTable(cmd, t)
			})
		},
	}
	c.Flags().StringVar(&level, "to", "", "the new `level`: none, backward, forward or full, or one of the last three with -transitive")
	return a.addFormatFlag(c)
}
