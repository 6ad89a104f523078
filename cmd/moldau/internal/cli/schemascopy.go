package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/units"
)

// fromPasswordVariable names the environment variable with the password for --from-user.
const fromPasswordVariable = "MOLDAU_FROM_PASSWORD"

func schemasCopyCommand(a *app) *cobra.Command {
	var from, fromUser string
	var dryRun bool
	c := &cobra.Command{
		Use: "copy --from URL", Short: "Copy all schemas of another registry, with their ids and versions", Args: requireArgs(),
		Long: "Copy all schemas of another registry with their ids and versions, also those that are soft-deleted,\n" +
			"and the configs of the registry and its subjects. The other registry is only read. Nothing is\n" +
			"copied if an id or a version has another schema here. Run it again to copy what is new.",
		Example: "  moldau schemas copy --from http://old-registry:8081 --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if from == "" {
				return usageErrorf("--from needs the URL of the other registry")
			}
			c := schemaCopy{timeout: a.timeout, progress: cmd.ErrOrStderr()}
			source := schemas.Options{URL: from, User: fromUser, Password: os.Getenv(fromPasswordVariable)}
			if fromUser != "" && source.Password == "" {
				return usageErrorf("the user %s needs its password in the environment variable %s", fromUser, fromPasswordVariable)
			}
			if c.from, err = a.newRegistryClient(source); err != nil {
				return err
			}
			defer c.from.Close()
			return a.runWithRegistry(cmd, func(_ context.Context, to *schemas.Client) error { // The timeout is for each request.
				c.to = to
				if err := c.plan(cmd.Context()); err != nil {
					return err
				}
				verb := "would copy"
				if !dryRun {
					verb, err = "copied", c.execute(cmd.Context())
				}
				if err != nil {
					return fmt.Errorf("%w; run the command again to resume", err)
				}
				if a.format == "json" {
					return writeJSON(cmd.OutOrStdout(), map[string]any{"versions": len(c.missing), "configs": len(c.configs), "present": c.present, "applied": !dryRun})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s and %s; %s already existed\n", verb, units.Count(len(c.missing), "version"), units.Count(len(c.configs), "config"), units.Count(c.present, "version"))
				return err
			})
		},
	}
	c.Flags().StringVar(&from, "from", "", "the `URL` of the registry to copy from")
	c.Flags().StringVar(&fromUser, "from-user", "", "authenticate to the source registry with this `name` and the password in $"+fromPasswordVariable)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check and count, but change nothing")
	return a.addFormatFlag(c)
}

// schemaCopy is one run of `moldau schemas copy`.
type schemaCopy struct {
	from, to *schemas.Client
	timeout  time.Duration
	progress io.Writer
	shownAt  time.Time

	// The plan. Each version comes after those that it refers to.
	missing  []schemas.Version
	toDelete []schemas.Version // They are soft-deleted there, and live or missing here.
	present  int
	configs  map[string]map[string]json.RawMessage // By path.
}

type subjectVersion struct {
	subject string
	version int
}

func (c *schemaCopy) showProgress(what string, done, total int) {
	if c.shownAt.IsZero() {
		c.shownAt = time.Now()
	}
	if time.Since(c.shownAt) > 2*time.Second {
		c.shownAt = time.Now()
		fmt.Fprintf(c.progress, "%s: %d of %d\n", what, done, total)
	}
}

func (c *schemaCopy) do(ctx context.Context, cl *schemas.Client, method, path string, in, out any) error {
	return within(ctx, c.timeout, func(ctx context.Context) error { return cl.Do(ctx, method, path, in, out) })
}

// readAll returns the versions of a registry, sorted by subject and number.
func (c *schemaCopy) readAll(ctx context.Context, cl *schemas.Client, what string) (all []schemas.Version, err error) {
	var subjects []string
	if err := c.do(ctx, cl, http.MethodGet, "/subjects?deleted=true", nil, &subjects); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	for i, subject := range slices.Sorted(slices.Values(subjects)) {
		versions, err := c.readOwnVersions(ctx, cl, subject)
		if err != nil {
			return nil, fmt.Errorf("%s, subject %s: %w", what, subject, err)
		}
		all = append(all, versions...)
		c.showProgress(what, i+1, len(subjects))
	}
	return all, nil
}

// readOwnVersions returns the versions that a subject has itself. If it has become an alias, its paths lead to
// another subject, and only the list of schemas still shows them.
func (c *schemaCopy) readOwnVersions(ctx context.Context, cl *schemas.Client, subject string) ([]schemas.Version, error) {
	var config struct {
		Alias string `json:"alias"`
	}
	if err := c.do(ctx, cl, http.MethodGet, "/config/"+url.PathEscape(subject), nil, &config); err != nil && schemas.StatusOf(err) != http.StatusNotFound {
		return nil, err
	}
	if config.Alias == "" {
		return readSubject(ctx, cl, subject, c.timeout)
	}
	do := func(ctx context.Context, method, path string, in, out any) error {
		return c.do(ctx, cl, method, path, in, out)
	}
	byNumber := map[int]schemas.Version{}
	for _, deleted := range []bool{true, false} { // Older registries do not send the field deleted.
		own, err := schemas.OwnVersions(ctx, do, subject, deleted)
		if err != nil {
			return nil, err
		}
		for _, v := range own {
			v.Deleted = deleted
			byNumber[v.Version] = v
		}
	}
	if len(byNumber) == 0 {
		return nil, fmt.Errorf("it is an alias of %s, and the registry does not list its own versions; remove the alias for the copy", config.Alias)
	}
	return slices.SortedFunc(maps.Values(byNumber), func(a, b schemas.Version) int { return a.Version - b.Version }), nil
}

func (c *schemaCopy) plan(ctx context.Context) error {
	source, err := c.readAll(ctx, c.from, "reading the other registry")
	if err != nil {
		return err
	}
	target, err := c.readAll(ctx, c.to, "reading this registry")
	if err != nil {
		return err
	}
	type contextID struct {
		context string
		id      int32
	}
	idOf := func(v schemas.Version) contextID { return contextID{v.Context(), v.ID} }
	here, owners := map[subjectVersion]schemas.Version{}, map[contextID]schemas.Version{}
	for _, v := range target {
		here[subjectVersion{v.Subject, v.Version}], owners[idOf(v)] = v, v
	}
	for _, v := range referencesFirst(source) {
		old, present := here[subjectVersion{v.Subject, v.Version}]
		if present && old.ID != v.ID {
			return fmt.Errorf("nothing was copied, because version %d of %s has the id %d there and %d here", v.Version, v.Subject, v.ID, old.ID)
		}
		if owner, taken := owners[idOf(v)]; taken && !c.isSameSchema(ctx, v, owner) {
			return fmt.Errorf("nothing was copied, because the id %d is a schema of %s there and another one of %s here", v.ID, v.Subject, owner.Subject)
		}
		if present {
			c.present++
		} else {
			c.missing = append(c.missing, v)
		}
		if v.Deleted && !old.Deleted {
			c.toDelete = append(c.toDelete, v)
		}
	}
	return c.planConfigs(ctx, source)
}

// isSameSchema reports whether a schema of the other registry is one of this registry, which may print it differently.
func (c *schemaCopy) isSameSchema(ctx context.Context, there, here schemas.Version) bool {
	if there.Schema == here.Schema {
		return slices.Equal(there.References, here.References)
	}
	return within(ctx, c.timeout, func(ctx context.Context) error {
		parsed, err := c.from.Parse(ctx, there)
		if err == nil && parsed.Text() != here.Schema && parsed.Normalized() != here.Schema {
			err = errors.New("they differ")
		}
		return err
	}) == nil
}

// referencesFirst sorts versions so that each comes after those that it refers to.
func referencesFirst(versions []schemas.Version) (sorted []schemas.Version) {
	left := map[subjectVersion]schemas.Version{}
	for _, v := range versions {
		left[subjectVersion{v.Subject, v.Version}] = v
	}
	var add func(subjectVersion)
	add = func(key subjectVersion) {
		v, ok := left[key]
		if !ok {
			return
		}
		delete(left, key)
		for _, r := range v.Source().References {
			add(subjectVersion{strings.TrimPrefix(r.Subject, ":.:"), r.Version})
		}
		sorted = append(sorted, v)
	}
	for _, v := range versions {
		add(subjectVersion{v.Subject, v.Version})
	}
	return sorted
}

// planConfigs finds the configs of the registry, its contexts and its subjects that differ.
func (c *schemaCopy) planConfigs(ctx context.Context, source []schemas.Version) error {
	paths := map[string]bool{"/config": true}
	for _, v := range source {
		paths["/config/"+url.PathEscape(v.Subject)] = true
		if v.Context() != "" {
			paths["/config/"+url.PathEscape(v.Context())] = true
		}
	}
	c.configs = map[string]map[string]json.RawMessage{}
	for i, path := range slices.Sorted(maps.Keys(paths)) {
		c.showProgress("reading configs", i+1, len(paths))
		var there, here map[string]json.RawMessage
		err := c.do(ctx, c.from, http.MethodGet, path, nil, &there)
		if err == nil {
			err = c.do(ctx, c.to, http.MethodGet, path, nil, &here)
		}
		if err != nil && schemas.StatusOf(err) != http.StatusNotFound {
			return fmt.Errorf("reading %s: %w", path, err)
		}
		if !maps.EqualFunc(there, here, func(a, b json.RawMessage) bool { return string(a) == string(b) }) && len(there) > 0 {
			c.configs[path] = there
		}
	}
	return nil
}

func (c *schemaCopy) execute(ctx context.Context) error {
	for i := 0; i < len(c.missing); {
		n := 1
		for i+n < len(c.missing) && c.missing[i+n].Subject == c.missing[i].Subject {
			n++
		}
		if err := c.importVersions(ctx, c.missing[i:i+n]); err != nil {
			return fmt.Errorf("subject %s: %w", c.missing[i].Subject, err)
		}
		i += n
		c.showProgress("copying", i, len(c.missing))
	}
	for _, v := range slices.Backward(c.toDelete) {
		if err := within(ctx, c.timeout, func(ctx context.Context) error { return c.to.DeleteVersion(ctx, v.Subject, v.Version, false) }); err != nil {
			return fmt.Errorf("deleting version %d of %s: %w", v.Version, v.Subject, err)
		}
	}
	for path, config := range c.configs { // Last, because normalize or an alias would change an import.
		config["compatibility"] = config["compatibilityLevel"]
		delete(config, "compatibilityLevel")
		if err := c.do(ctx, c.to, http.MethodPut, path, config, nil); err != nil {
			return fmt.Errorf("setting %s: %w", path, err)
		}
	}
	return nil
}

// importVersions registers versions of one subject, which is in the mode IMPORT only meanwhile.
func (c *schemaCopy) importVersions(ctx context.Context, versions []schemas.Version) (err error) {
	path := "/mode/" + url.PathEscape(versions[0].Subject)
	var before map[string]string
	if err := c.do(ctx, c.to, http.MethodGet, path, nil, &before); err != nil && schemas.StatusOf(err) != http.StatusNotFound {
		return err
	}
	if err := c.do(ctx, c.to, http.MethodPut, path+"?force=true", map[string]string{"mode": "IMPORT"}, nil); err != nil {
		return err
	}
	defer func() {
		ctx := context.WithoutCancel(ctx)                // Also after Ctrl-C.
		if before == nil || before["mode"] == "IMPORT" { // A run that was killed has left that mode.
			err = errors.Join(err, c.do(ctx, c.to, http.MethodDelete, path, nil, nil))
		} else {
			err = errors.Join(err, c.do(ctx, c.to, http.MethodPut, path, before, nil))
		}
	}()
	for _, v := range versions {
		err := within(ctx, c.timeout, func(ctx context.Context) error {
			_, err := c.to.Register(ctx, v.Subject, v, false)
			return err
		})
		if err != nil {
			return fmt.Errorf("version %d: %w", v.Version, err)
		}
	}
	return nil
}
