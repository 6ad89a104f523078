package schemas

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// Latest stands for the newest version of a subject.
const Latest = -1

// Version is a schema, and its place in a subject. A field is zero if the registry did not send it. In a
// request, only an import has ID and Version.
type Version struct {
	Subject     string             `json:"subject,omitempty"`
	Version     int                `json:"version,omitempty"`
	ID          int32              `json:"id,omitempty"`
	GUID        string             `json:"guid,omitempty"`
	Type        schema.Type        `json:"schemaType,omitempty"` // Empty means Avro.
	References  []schema.Reference `json:"references,omitempty"`
	Metadata    json.RawMessage    `json:"metadata,omitempty"`
	RuleSet     json.RawMessage    `json:"ruleSet,omitempty"`
	Schema      string             `json:"schema"`
	TimestampMs int64              `json:"ts,omitempty"`
	Deleted     bool               `json:"deleted,omitempty"`

	// Contexts is set by ByID if it matters in which context a guid is. It has their names, such as "." and ".staging".
	Contexts []string `json:"-"`
}

// Context returns the prefix of the subject that names its context, such as ":.staging:", or "" for the default one.
func (v Version) Context() string {
	if rest, ok := strings.CutPrefix(v.Subject, ":."); ok {
		return v.Subject[:len(":.")+strings.Index(rest, ":")+1]
	}
	return ""
}

// Source returns what the parser needs. The subjects of the references are qualified with v's context.
func (v Version) Source() schema.Source {
	src := schema.Source{Type: cmp.Or(v.Type, schema.Avro), Text: v.Schema}
	for _, r := range v.References {
		if !strings.HasPrefix(r.Subject, ":.") {
			r.Subject = v.Context() + r.Subject
		}
		src.References = append(src.References, r)
	}
	return src
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

func versionPath(subject string, version int) string {
	if version == Latest {
		return subjectPath(subject) + "/versions/latest"
	}
	return subjectPath(subject) + "/versions/" + strconv.Itoa(version)
}

// settingPath returns the path of a subject's config or mode, or of the global one if subject is empty.
func settingPath(kind, subject string) string {
	return strings.TrimSuffix("/"+kind+"/"+url.PathEscape(subject), "/")
}

func request[T any](ctx context.Context, c *Client, method, path string, in any) (out T, err error) {
	err = c.Do(ctx, method, path, in, &out)
	return out, err
}

// Subjects lists the subjects of all contexts. deleted adds those that are soft-deleted.
func (c *Client) Subjects(ctx context.Context, deleted bool) ([]string, error) {
	return request[[]string](ctx, c, http.MethodGet, "/subjects?deleted="+strconv.FormatBool(deleted), nil)
}

// LatestVersions returns the newest version of the subjects that begin with prefix, in the order of their
// names. The prefix ":*:" means all contexts. It skips offset subjects and returns at most limit; -1 is no limit.
func (c *Client) LatestVersions(ctx context.Context, prefix string, offset, limit int) ([]Version, error) {
	query := url.Values{"latestOnly": {"true"}, "subjectPrefix": {prefix}, "offset": {strconv.Itoa(offset)}, "limit": {strconv.Itoa(limit)}}
	return request[[]Version](ctx, c, http.MethodGet, "/schemas?"+query.Encode(), nil)
}

// Versions lists the version numbers of a subject. deleted adds those that are soft-deleted.
func (c *Client) Versions(ctx context.Context, subject string, deleted bool) ([]int, error) {
	return request[[]int](ctx, c, http.MethodGet, subjectPath(subject)+"/versions?deleted="+strconv.FormatBool(deleted), nil)
}

// Version returns a version of a subject, or the newest one for [Latest]. A number also finds a soft-deleted version.
func (c *Client) Version(ctx context.Context, subject string, version int) (Version, error) {
	return request[Version](ctx, c, http.MethodGet, versionPath(subject, version)+"?deleted="+strconv.FormatBool(version != Latest), nil)
}

// Referenced returns the version that a reference means. If its subject has become an alias since, [Client.Version] gives that of
// another subject, and only the list of all schemas still has the right one.
func (c *Client) Referenced(ctx context.Context, r schema.Reference) (Version, error) {
	subject := strings.TrimPrefix(r.Subject, ":.:")
	v, err := c.Version(ctx, r.Subject, r.Version)
	if StatusOf(err) != http.StatusNotFound && (err != nil || v.Subject == "" || v.Subject == subject) {
		return v, err
	}
	own, listErr := OwnVersions(ctx, c.Do, subject, true)
	if i := slices.IndexFunc(own, func(o Version) bool { return o.Version == r.Version }); i >= 0 {
		return own[i], nil
	}
	status := StatusOf(listErr)
	isDenied := status == http.StatusUnauthorized || status == http.StatusForbidden
	if listErr != nil && (status/100 != 4 || status == http.StatusTooManyRequests || isDenied && err == nil) {
		return Version{}, fmt.Errorf("listing the schemas of %s, which may be an alias: %w", subject, listErr)
	}
	return v, err
}

// OwnVersions returns the versions that a subject has itself, also if it has become an alias. do is [Client.Do], and gets each page.
func OwnVersions(ctx context.Context, do func(ctx context.Context, method, path string, in, out any) error, subject string, deleted bool) (own []Version, _ error) {
	const limit = 50 // So many of the largest schemas fit into an answer.
	for offset := 0; ; offset += limit {
		var page []Version
		path := fmt.Sprintf("/schemas?subjectPrefix=%s&deleted=%t&offset=%d&limit=%d", url.QueryEscape(subject), deleted, offset, limit)
		if err := do(ctx, http.MethodGet, path, nil, &page); err != nil {
			return nil, err
		}
		own = append(own, slices.DeleteFunc(page, func(v Version) bool { return v.Subject != subject })...)
		if len(page) != limit {
			return own, nil
		}
	}
}

// ByID returns the schema that the id of a record names. subject may be empty; it only chooses the context.
func (c *Client) ByID(ctx context.Context, id schemaid.ID, subject string) (Version, error) {
	if id.IsGUID {
		return c.byGUID(ctx, id, subject)
	}
	path := "/schemas/ids/" + id.String()
	if subject != "" {
		path += "?subject=" + url.QueryEscape(subject)
	}
	v, err := request[Version](ctx, c, http.MethodGet, path, nil)
	v.ID, v.Subject = id.Number, cmp.Or(v.Subject, subject)
	return v, err
}

// Works reports whether a registry answers a request for a schema, and not a proxy or another service.
func (c *Client) Works(ctx context.Context) bool {
	v, err := c.ByID(ctx, schemaid.ID{Number: math.MaxInt32}, "")
	refusal, ok := errors.AsType[*Error](err)
	return ok && refusal.Code == 40403 || err == nil && v.Source().Text != ""
}

// byGUID also finds the context of the references. A guid covers only their names, so several contexts can have it, each
// with another meaning. The context of subject comes first then.
func (c *Client) byGUID(ctx context.Context, id schemaid.ID, subject string) (Version, error) {
	v, err := request[Version](ctx, c, http.MethodGet, "/schemas/guids/"+id.String(), nil)
	if err != nil || !slices.ContainsFunc(v.References, func(r schema.Reference) bool { return !strings.HasPrefix(r.Subject, ":.") }) {
		return v, err
	}
	ids, err := request[[]struct{ Context string }](ctx, c, http.MethodGet, "/schemas/guids/"+id.String()+"/ids", nil)
	for _, in := range ids {
		prefix := ":" + in.Context + ":"
		if in.Context == "." {
			prefix = ""
		}
		if len(v.Contexts) == 0 || prefix == (Version{Subject: subject}).Context() {
			v.Subject = prefix
		}
		if !slices.Contains(v.Contexts, in.Context) {
			v.Contexts = append(v.Contexts, in.Context)
		}
	}
	return v, err
}

// Parse parses a schema of this registry, and fetches the schemas that it refers to.
func (c *Client) Parse(ctx context.Context, v Version) (*schema.Schema, error) {
	return schema.ParseStored(v.Source(), c.resolver(ctx))
}

// ParseNew is like Parse, but refuses what a registry refuses in a new version, such as a default of the wrong type.
func (c *Client) ParseNew(ctx context.Context, v Version) (*schema.Schema, error) {
	return schema.Parse(v.Source(), c.resolver(ctx))
}

func (c *Client) resolver(ctx context.Context) schema.Resolver {
	return func(r schema.Reference) (schema.Source, error) {
		found, err := c.Referenced(ctx, r)
		return found.Source(), err
	}
}

// Register adds a schema to a subject, unless the subject has it. Older registries answer only the field ID.
func (c *Client) Register(ctx context.Context, subject string, v Version, normalize bool) (Version, error) {
	v.Subject, v.GUID, v.TimestampMs, v.Deleted = "", "", 0, false // Older registries refuse fields that they do not know.
	return request[Version](ctx, c, http.MethodPost, subjectPath(subject)+"/versions?normalize="+strconv.FormatBool(normalize), v)
}

// Check reports whether the subject would accept a schema, and the reasons if not. version is the version to
// compare with, [Latest], or 0 for those that the subject's level asks for.
func (c *Client) Check(ctx context.Context, subject string, version int, v Version) (compatible bool, reasons []string, err error) {
	path := subjectPath(subject) + "/versions"
	if version != 0 {
		path = versionPath(subject, version)
	}
	out, err := request[struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages"`
	}](ctx, c, http.MethodPost, "/compatibility"+path+"?verbose=true", Version{Type: v.Type, References: v.References, Metadata: v.Metadata, Schema: v.Schema})
	return out.Compatible, out.Messages, err
}

// DeleteSubject soft-deletes all versions of a subject. permanent removes a subject that is soft-deleted.
func (c *Client) DeleteSubject(ctx context.Context, subject string, permanent bool) error {
	return c.Do(ctx, http.MethodDelete, subjectPath(subject)+"?permanent="+strconv.FormatBool(permanent), nil, nil)
}

// DeleteVersion soft-deletes a version. permanent removes a version that is soft-deleted.
func (c *Client) DeleteVersion(ctx context.Context, subject string, version int, permanent bool) error {
	return c.Do(ctx, http.MethodDelete, versionPath(subject, version)+"?permanent="+strconv.FormatBool(permanent), nil, nil)
}

// Compatibility returns the level that applies to a subject, such as BACKWARD. An empty subject means the global level.
func (c *Client) Compatibility(ctx context.Context, subject string) (string, error) {
	out, err := request[struct {
		Level string `json:"compatibilityLevel"`
	}](ctx, c, http.MethodGet, settingPath("config", subject)+"?defaultToGlobal=true", nil)
	return out.Level, err
}

// SetCompatibility sets the level of a subject. An empty subject means the global level.
func (c *Client) SetCompatibility(ctx context.Context, subject, level string) error {
	return c.Do(ctx, http.MethodPut, settingPath("config", subject), map[string]string{"compatibility": level}, nil)
}

// Mode returns the mode that applies to a subject, such as READWRITE. An empty subject means the global mode.
func (c *Client) Mode(ctx context.Context, subject string) (string, error) {
	out, err := request[struct {
		Mode string `json:"mode"`
	}](ctx, c, http.MethodGet, settingPath("mode", subject)+"?defaultToGlobal=true", nil)
	return out.Mode, err
}

// SetMode sets the mode of a subject, or the global one. force allows IMPORT although there are schemas.
func (c *Client) SetMode(ctx context.Context, subject, mode string, force bool) error {
	return c.Do(ctx, http.MethodPut, settingPath("mode", subject)+"?force="+strconv.FormatBool(force), map[string]string{"mode": mode}, nil)
}
