package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/roots"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/textfile"
)

func schemasCommand() *cobra.Command {
	a := &app{} // These commands talk to no broker.
	c := newParentCommand("schemas", "Manage the schemas in a schema registry",
		schemasListCommand(a), schemasShowCommand(a), schemasRegisterCommand(a), schemasCompareCommand(a), schemasLevelCommand(a), schemasDeleteCommand(a), schemasCopyCommand(a))
	flags := c.PersistentFlags()
	a.registry.registerFlags(flags)
	flags.StringVar(&a.security.user, "user", "", "authenticate with this `name` and the password in $"+passwordVariable)
	flags.StringVar(&a.security.passwordFile, "password-file", "", "read the password of --user from this `file` instead")
	flags.StringVar(&a.security.caFile, "ca-file", "", "for https, also trust the certificates in this `file`")
	flags.DurationVar(&a.timeout, "timeout", 30*time.Second, "fail if the registry does not respond within this time")
	addProfileFlag(c, "registry")
	a.addCompletion(c, "registry")
	return c
}

// newRegistryClient adds the authorities of --ca-file to the options.
func (a *app) newRegistryClient(o schemas.Options) (*schemas.Client, error) {
	if a.security.caFile != "" {
		pem, err := textfile.ReadFile(a.security.caFile)
		if err != nil {
			return nil, fmt.Errorf("--ca-file: %w", err)
		}
		o.TLS = &tls.Config{RootCAs: roots.Pool().Clone()}
		if !o.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--ca-file: %s has no PEM certificate", a.security.caFile)
		}
	}
	cl, err := schemas.New(o)
	if err != nil {
		return nil, &UsageError{err}
	}
	return cl, nil
}

// runWithRegistry calls f with a client of the registry, and a context that ends after the timeout.
func (a *app) runWithRegistry(cmd *cobra.Command, f func(context.Context, *schemas.Client) error) error {
	cl, err := a.connectToRegistry(cmd)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	switch err := f(ctx, cl); {
	case schemas.StatusOf(err) == http.StatusNotFound:
		return &NotFoundError{err.Error()}
	case err != nil:
		return fmt.Errorf("%w%s", err, a.registryHint(cmd, err))
	}
	return nil
}

func schemasListCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "list [SUBJECT]", Short: "List the subjects with their newest version, or all versions of one subject", Args: requireArgsBetween(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) error {
				list := listNewestVersions
				if len(args) == 1 {
					list = func(ctx context.Context, cl *schemas.Client) ([]schemas.Version, error) {
						return readSubject(ctx, cl, args[0], a.timeout)
					}
				}
				versions, err := list(ctx, cl)
				if err != nil {
					return err
				}
				t := newTable("SUBJECT", "VERSION", "ID", "TYPE", "DELETED")
				for _, v := range versions {
					t.addRow(v.Subject, v.Version, v.ID, string(v.Source().Type), v.Deleted)
				}
				return a.printTable(cmd, t)
			})
		},
	})
}

func listNewestVersions(ctx context.Context, cl *schemas.Client) (all []schemas.Version, err error) {
	const pageSize = 1000 // The most that Confluent's registry gives.
	for {
		page, err := cl.LatestVersions(ctx, ":*:", len(all), pageSize)
		if all = append(all, page...); err != nil || len(page) != pageSize {
			return all, err
		}
	}
}

// readSubject returns all versions of a subject, also those that are soft-deleted. Each request has the timeout.
func readSubject(ctx context.Context, cl *schemas.Client, subject string, timeout time.Duration) (versions []schemas.Version, err error) {
	var all, live []int
	err = within(ctx, timeout, func(ctx context.Context) (err error) {
		if all, err = cl.Versions(ctx, subject, true); err != nil {
			return err
		}
		if live, err = cl.Versions(ctx, subject, false); schemas.StatusOf(err) == http.StatusNotFound {
			return nil
		}
		return err
	})
	for _, number := range slices.Sorted(slices.Values(all)) {
		if err != nil {
			break
		}
		err = within(ctx, timeout, func(ctx context.Context) error {
			v, err := cl.Version(ctx, subject, number)
			v.Subject, v.Deleted = subject, !slices.Contains(live, number) // Older registries do not send the field.
			versions = append(versions, v)
			return err
		})
	}
	return versions, err
}

func within(ctx context.Context, timeout time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return f(ctx)
}

func requireArgsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return usageErrorf("write %s; see %s --help", cmd.UseLine(), cmd.CommandPath())
		}
		return nil
	}
}

func parseSchemaVersion(text string) (int, error) {
	if text == "latest" {
		return schemas.Latest, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, usageErrorf("%q is not a version; give a number or latest", text)
	}
	return n, nil
}

func schemasShowCommand(a *app) *cobra.Command {
	var id string
	c := a.addFormatFlag(&cobra.Command{
		Use: "show [SUBJECT [VERSION]]", Short: "Print a schema", Args: requireArgsBetween(0, 2),
		Long: "Print a schema, by default the newest one of the subject. With --format json, also print\n" +
			"its metadata.",
		Example: "  moldau schemas show orders-value > order.avsc\n  moldau schemas show --id 17",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) error {
				v, err := findSchema(ctx, cl, id, args)
				if err != nil {
					return err
				}
				if a.format == "json" {
					return writeJSON(cmd.OutOrStdout(), v)
				}
				var indented bytes.Buffer
				if json.Indent(&indented, []byte(v.Schema), "", "  ") == nil {
					v.Schema = indented.String()
				}
				_, err = fmt.Fprintln(cmd.OutOrStdout(), strings.TrimRight(v.Schema, "\n"))
				return err
			})
		},
	})
	c.Flags().StringVar(&id, "id", "", "show the schema with this `id` or guid, instead of a subject")
	return c
}

func findSchema(ctx context.Context, cl *schemas.Client, id string, args []string) (schemas.Version, error) {
	if (id == "") == (len(args) == 0) {
		return schemas.Version{}, usageErrorf("give either a subject or --id")
	}
	if id == "" {
		number, err := parseSchemaVersion(append(args, "latest")[1])
		if err != nil {
			return schemas.Version{}, err
		}
		return cl.Version(ctx, args[0], number)
	}
	if n, err := strconv.ParseInt(id, 10, 32); err == nil {
		return cl.ByID(ctx, schemaid.ID{Number: int32(n)}, "")
	}
	guid, err := schemaid.ParseGUID(id)
	if err != nil {
		return schemas.Version{}, usageErrorf("--id needs a number or a guid: %w", err)
	}
	return cl.ByID(ctx, schemaid.ID{GUID: guid, IsGUID: true}, "")
}

// schemaFileFlags describe the schema in a file.
type schemaFileFlags struct {
	language   string
	references []string
}

func (f *schemaFileFlags) registerFlags(c *cobra.Command) {
	c.Flags().StringVar(&f.language, "type", "", "avro, protobuf or json; by default the file's extension (.avsc, .proto or .json) decides")
	c.Flags().StringArrayVar(&f.references, "reference", nil, "a schema that this one uses, as `NAME=SUBJECT[@VERSION]` (may be repeated)")
}

// addTypeHint explains the refusal of a file that only its extension has made a JSON Schema, because people also save Avro as .json.
func (f *schemaFileFlags) addTypeHint(v schemas.Version, err error) error {
	if f.language != "" || v.Type != schema.JSON {
		return err
	}
	return fmt.Errorf("%w; a .json file is read as JSON Schema, so add --type avro if it is an Avro schema", err)
}

// isRefusedSchema reports whether the registry has found a schema invalid or incompatible.
func isRefusedSchema(err error) bool {
	return schemas.StatusOf(err) == http.StatusUnprocessableEntity || schemas.StatusOf(err) == http.StatusConflict
}

// read reads a file, or standard input for "-".
func (f *schemaFileFlags) read(cmd *cobra.Command, path string) (v schemas.Version, err error) {
	byEnding := map[string]schema.Type{".avsc": schema.Avro, ".proto": schema.Protobuf, ".json": schema.JSON}
	v.Type = cmp.Or(schema.Type(strings.ToUpper(f.language)), byEnding[strings.ToLower(filepath.Ext(path))])
	if !slices.Contains([]schema.Type{schema.Avro, schema.Protobuf, schema.JSON}, v.Type) {
		return v, usageErrorf("give --type avro, protobuf or json")
	}
	for _, text := range f.references {
		name, subject, ok := strings.Cut(text, "=")
		if !ok {
			return v, usageErrorf("--reference %s: use the form NAME=SUBJECT or NAME=SUBJECT@VERSION", text)
		}
		r := schema.Reference{Name: name, Subject: subject, Version: schemas.Latest}
		if i := strings.LastIndex(subject, "@"); i >= 0 {
			r.Subject = subject[:i]
			if r.Version, err = parseSchemaVersion(subject[i+1:]); err != nil {
				return v, err
			}
		}
		v.References = append(v.References, r)
	}
	var text []byte
	if path == "-" {
		text, err = textfile.ReadAll(cmd.InOrStdin(), "standard input", textfile.MaxBytes)
	} else {
		text, err = textfile.ReadFile(path)
	}
	if v.Schema = string(text); err == nil && strings.TrimSpace(v.Schema) == "" { // The registry would take the newest schema instead.
		err = fmt.Errorf("%s is empty", path)
	}
	return v, err
}

func schemasRegisterCommand(a *app) *cobra.Command {
	var file schemaFileFlags
	var normalize bool
	c := a.addFormatFlag(&cobra.Command{
		Use: "register SUBJECT FILE", Short: "Register a schema under a subject, unless it is already registered", Args: requireArgs("SUBJECT", "FILE"),
		Example: "  moldau schemas register orders-value order.avsc\n" +
			"  moldau schemas register orders-value order.proto --reference money.proto=money@2",
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := file.read(cmd, args[1])
			if err != nil {
				return err
			}
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) error {
				stored, err := cl.Register(ctx, args[0], v, normalize)
				if isRefusedSchema(err) {
					return file.addTypeHint(v, err)
				} else if err != nil {
					return err
				}
				t := newTable("SUBJECT", "VERSION", "ID")
				t.addRow(args[0], stored.Version, stored.ID)
				return a.printTable(cmd, t)
			})
		},
	})
	file.registerFlags(c)
	c.Flags().BoolVar(&normalize, "normalize", false, "normalize the schema before registering it")
	return c
}

func schemasCompareCommand(a *app) *cobra.Command {
	var file schemaFileFlags
	var version string
	c := &cobra.Command{
		Use: "compare SUBJECT FILE", Short: "Check whether a schema is compatible with a subject", Args: requireArgs("SUBJECT", "FILE"),
		Long: "Check whether a schema is compatible with a subject, and list any conflicts. Nothing is changed.\n" +
			"The exit code is 1 if the schema is not compatible.",
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := file.read(cmd, args[1])
			number := 0
			if err == nil && version != "" {
				number, err = parseSchemaVersion(version)
			}
			if err != nil {
				return err
			}
			return a.runWithRegistry(cmd, func(ctx context.Context, cl *schemas.Client) error {
				compatible, reasons, err := cl.Check(ctx, args[0], number, v)
				if isRefusedSchema(err) {
					return file.addTypeHint(v, err)
				} else if err != nil {
					return err
				}
				if a.format == "json" {
					err = writeJSON(cmd.OutOrStdout(), map[string]any{"compatible": compatible, "reasons": orEmpty(reasons)})
				} else if compatible {
					_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is compatible with %s\n", args[1], args[0])
				}
				if !compatible {
					return file.addTypeHint(v, errors.New(strings.Join(append([]string{args[1] + " is not compatible with " + args[0] + ":"}, reasons...), "\n  ")))
				}
				return err
			})
		},
	}
	file.registerFlags(c)
	c.Flags().StringVar(&version, "version", "", "compare only with this `version`; by default the subject's compatibility level selects the versions")
	return a.addFormatFlag(c)
}
