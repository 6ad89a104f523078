package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

const registryPasswordVariable = "MOLDAU_REGISTRY_PASSWORD"

// registryFlags say where commands find schemas.
type registryFlags struct{ url, user, passwordFile string }

const defaultRegistry = "http://localhost:8081"

func (f *registryFlags) registerFlags(flags *pflag.FlagSet) {
	flags.StringVar(&f.url, "registry", defaultRegistry, "the `URL` of the schema registry, or a comma-separated list of its nodes' URLs")
	flags.StringVar(&f.user, "registry-user", "", "authenticate to the registry with this `name` and the password in $"+registryPasswordVariable+
		"; if the name is that of --user, the default is the password of --user")
	flags.StringVar(&f.passwordFile, "registry-password-file", "", "read the password of --registry-user from this `file` instead")
}

// connectToRegistry never sends the cluster's password unasked, because the registry may be a foreign one.
func (a *app) connectToRegistry(cmd *cobra.Command) (_ *schemas.Client, err error) {
	f, password := a.registry, ""
	// A command that talks to no broker takes --user for the registry.
	if flags := cmd.Flags(); flags.Lookup("bootstrap-server") == nil && flags.Changed("user") && !flags.Changed("registry-user") {
		f = registryFlags{url: f.url, user: a.security.user}
	}
	switch {
	case f.user == "":
	case f.user == a.security.user && f.passwordFile == "" && os.Getenv(registryPasswordVariable) == "":
		password, err = a.security.password()
	default:
		password, err = findPassword(f.user, "--registry-password-file", f.passwordFile, registryPasswordVariable)
	}
	if err != nil {
		return nil, err
	}
	return a.newRegistryClient(schemas.Options{URL: f.url, User: f.user, Password: password})
}

// registryHint says what to do about an error of the registry. It begins with a semicolon, or is empty.
func (a *app) registryHint(cmd *cobra.Command, err error) string {
	wrongName, isWrongName := errors.AsType[x509.HostnameError](err)
	switch refused := schemas.StatusOf(err) == http.StatusUnauthorized; {
	case refused && (a.registry.user != "" || strings.Contains(a.registry.url, "@")):
		return "; check --registry-user, and --registry-password-file or $" + registryPasswordVariable
	case refused && cmd.Flags().Lookup("bootstrap-server") == nil && cmd.Flags().Changed("user"):
		return "; check --user, and --password-file or $" + passwordVariable
	case refused:
		flag := "--registry-user " + cmp.Or(a.security.user, "NAME")
		if profile, _ := cmd.Flags().GetString("profile"); profile != "" {
			flag += fmt.Sprintf(", or run `moldau profiles set %s %s`", profile, flag)
		}
		return "; the registry received no credentials, because the cluster's password is not sent there unless you ask; add " + flag
	case isWrongName:
		return "; the registry's certificate needs " + wrongName.Host + " in its subjectAltName"
	case strings.Contains(err.Error(), "connection refused") && a.registry.url == defaultRegistry:
		return "; check --registry; a broker serves a registry with --set moldau.registry.listener=localhost:8081"
	case strings.Contains(err.Error(), "connection refused"):
		return "; check --registry, which accepts a comma-separated list of URLs"
	}
	return ""
}

// maxDecodeWarnings limits the warnings, because all records of a topic may fail in the same way.
const maxDecodeWarnings = 10

// recordDecoding decodes and filters the records of `moldau consume`.
type recordDecoding struct {
	decoder  *serde.Decoder
	decodes  bool // Otherwise the decoder only tells which records it could decode.
	filter   serde.FieldFilter
	warnings io.Writer
	hint     func(error) string // See registryHint.
	failures int
	buffers  [2][]byte // By serde.Part.

	read, selected int64
	sawSchema      bool                         // A value names a schema, and was not decoded.
	sawJSON        bool                         // A part that the filter reads was JSON.
	unseen         map[string]serde.FieldFilter // The fields of the filter that no record has had.
}

// explainAfter is the number of records after which a search says what it misses, because --follow has no end.
const explainAfter = 1000

// apply returns the record to print, or nil if the filter drops it. The record is valid until the next call. A key
// or a value that cannot be decoded stays as it is, with a warning. If the registry fails, apply fails.
func (d *recordDecoding) apply(ctx context.Context, rec *kgo.Record) (out *kgo.Record, decoded [2]serde.Decoded, err error) {
	if out = rec; d.decodes {
		out = new(*rec)
		for part, field := range [...]*[]byte{serde.Key: &out.Key, serde.Value: &out.Value} {
			if decoded[part], err = d.decode(ctx, rec, serde.Part(part), field); err != nil {
				return nil, decoded, err
			}
		}
	} else if !d.sawSchema && d.decoder.Applies(decoderInput(rec, serde.Value, rec.Value)) {
		d.sawSchema = true
		fmt.Fprintln(d.warnings, "note: the values seem to have a schema; --decode prints them as JSON")
	}
	if d.filter.IsEmpty() {
		return out, decoded, nil
	}
	d.sawJSON = d.sawJSON || d.filter.Reads(serde.Key) && serde.HasFields(out.Key) || d.filter.Reads(serde.Value) && serde.HasFields(out.Value)
	maps.DeleteFunc(d.unseen, func(_ string, field serde.FieldFilter) bool { return field.Matches(out.Key, out.Value) })
	if d.read++; d.read == explainAfter {
		d.warnOfUnseenFields()
	}
	if !d.filter.Matches(out.Key, out.Value) {
		return nil, decoded, nil
	}
	d.selected++
	return out, decoded, nil
}

func decoderInput(rec *kgo.Record, part serde.Part, data []byte) serde.Input {
	in := serde.Input{Part: part, Bytes: data, Key: rec.Key}
	for _, h := range rec.Headers {
		if h.Key == part.IDHeader() {
			in.IDHeader = h.Value
		}
	}
	return in
}

func (d *recordDecoding) decode(ctx context.Context, rec *kgo.Record, part serde.Part, field *[]byte) (none serde.Decoded, _ error) {
	in := decoderInput(rec, part, *field)
	if !d.decoder.Applies(in) {
		return none, nil
	}
	decoded, err := d.decoder.Decode(ctx, d.buffers[part][:0], in)
	if err == nil {
		*field, d.buffers[part] = decoded.JSON, decoded.JSON
		return decoded, nil
	}
	where := fmt.Sprintf("the %v at offset %d of partition %d", part, rec.Offset, rec.Partition)
	if errors.Is(err, serde.ErrRegistry) {
		return none, fmt.Errorf("decoding %s: %s%s", where, forTerminal(err.Error()), cmp.Or(d.hint(err), "; check --registry"))
	}
	if d.failures++; d.failures <= maxDecodeWarnings {
		fmt.Fprintf(d.warnings, "warning: %s is not decoded, because %.500s\n", where, forTerminal(err.Error()))
	}
	return none, nil
}

func (d *recordDecoding) warnOfUnseenFields() {
	if d.read > 0 && len(d.unseen) > 0 {
		fmt.Fprintf(d.warnings, "warning: none of the %d records so far has the field %s\n", d.read, strings.Join(slices.Sorted(maps.Keys(d.unseen)), " or "))
	}
}

// finish says what the output alone would hide. It fails if the filter had nothing that it could read.
func (d *recordDecoding) finish() error {
	if d.failures > maxDecodeWarnings {
		fmt.Fprintf(d.warnings, "warning: %d keys and values in total could not be decoded\n", d.failures)
	}
	if d.read > 0 && d.selected == 0 && !d.sawJSON {
		advice := ""
		if d.sawSchema {
			advice = "; add --decode"
		}
		return fmt.Errorf("--where reads JSON objects, and none of the %d records had one%s", d.read, advice)
	}
	d.warnOfUnseenFields()
	return nil
}

// subjectFlags choose the schema of the keys or the values of `moldau produce`.
type subjectFlags struct {
	subject, message string
	version          int
}

func (f *subjectFlags) registerFlags(c *cobra.Command, part serde.Part) {
	name := part.String()
	c.Flags().StringVar(&f.subject, name+"-subject", "", "read each "+name+" as JSON, and encode it by the schema of this `subject`")
	c.Flags().IntVar(&f.version, name+"-version", schemas.Latest, "the `version` of --"+name+"-subject; -1 is the newest")
	c.Flags().StringVar(&f.message, name+"-message", "", "the `name` of the Protobuf message in --"+name+"-subject; default: the one that the record names, or the first")
}

// newEncoders returns the encoder of the keys and that of the values. Each is nil if its part has no subject.
func (a *app) newEncoders(cmd *cobra.Command, f produceFlags, headers []kgo.RecordHeader) (encoders [2]*serde.Encoder, _ error) {
	if unset := (subjectFlags{version: schemas.Latest}); f.subjects == [2]subjectFlags{unset, unset} {
		return encoders, nil // The registry of a profile needs no password then.
	}
	registry, err := a.connectToRegistry(cmd)
	if err != nil {
		return encoders, err
	}
	defer registry.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	for i, s := range f.subjects {
		part := serde.Part(i)
		switch {
		case s.subject == "" && (s.message != "" || s.version != schemas.Latest):
			return encoders, usageErrorf("--%[1]v-version and --%[1]v-message need --%[1]v-subject", part)
		case s.subject == "":
			continue
		case part == serde.Key && f.separator == "" && f.format == "text" && f.layout == "":
			return encoders, usageErrorf("--key-subject needs --key-separator")
		case slices.ContainsFunc(headers, func(h kgo.RecordHeader) bool { return h.Key == part.IDHeader() }):
			return encoders, usageErrorf("use either --%v-subject or the header %s", part, part.IDHeader())
		}
		if encoders[part], err = serde.NewEncoder(ctx, registry, s.subject, s.version, s.message); schemas.StatusOf(err) == http.StatusNotFound {
			return encoders, &NotFoundError{err.Error()}
		} else if err != nil {
			return encoders, fmt.Errorf("%w%s", err, a.registryHint(cmd, err))
		}
		if guess := encoders[part].GuessedMessage(); guess != "" && f.format == "text" {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: each %v is sent as %s, the first of several messages in %s; choose one with --%[1]v-message\n", part, guess, s.subject)
		}
	}
	return encoders, nil
}
