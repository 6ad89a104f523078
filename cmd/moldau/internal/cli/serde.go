package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

const registryPasswordVariable = "MOLDAU_REGISTRY_PASSWORD"

// registryFlags say where consume and produce find schemas.
type registryFlags struct{ url, user string }

func (f *registryFlags) registerFlags(c *cobra.Command) {
	c.Flags().StringVar(&f.url, "registry", "http://localhost:8081", "the `URL` of the schema registry")
	c.Flags().StringVar(&f.user, "registry-user", "", "log in to the registry with this `name` and the password in $"+registryPasswordVariable+
		"; for the name of --user, $"+passwordVariable+" is enough")
}

// connectToRegistry never sends the cluster's password unasked, because the registry may be a foreign one.
func (a *app) connectToRegistry(f registryFlags) (*schemas.Client, error) {
	variable := registryPasswordVariable
	if f.user == a.security.user && os.Getenv(variable) == "" {
		variable = passwordVariable
	}
	return (&schemasApp{caFile: a.security.caFile}).connect(f.url, f.user, variable)
}

// maxDecodeWarnings limits the warnings, because all records of a topic may fail in the same way.
const maxDecodeWarnings = 10

// recordDecoding decodes and filters the records of `moldau consume`. The zero value changes nothing.
type recordDecoding struct {
	decoder  *serde.Decoder // Nil decodes nothing.
	filter   serde.FieldFilter
	warnings io.Writer
	failures int
	buffers  [2][]byte // By serde.Part.
}

// apply returns the record to print, or nil if the filter drops it. The record is valid until the next call. A key
// or a value that cannot be decoded stays as it is, with a warning. If the registry fails, apply fails.
func (d *recordDecoding) apply(ctx context.Context, rec *kgo.Record) (*kgo.Record, error) {
	out := rec
	if d.decoder != nil {
		out = new(*rec)
		for part, field := range [...]*[]byte{serde.Key: &out.Key, serde.Value: &out.Value} {
			if err := d.decode(ctx, rec, serde.Part(part), field); err != nil {
				return nil, err
			}
		}
	}
	if !d.filter.Matches(out.Key, out.Value) {
		return nil, nil
	}
	return out, nil
}

func (d *recordDecoding) decode(ctx context.Context, rec *kgo.Record, part serde.Part, field *[]byte) error {
	in := serde.Input{Part: part, Bytes: *field, Key: rec.Key}
	for _, h := range rec.Headers {
		if h.Key == part.IDHeader() {
			in.IDHeader = h.Value
		}
	}
	if !d.decoder.Applies(in) {
		return nil
	}
	decoded, err := d.decoder.Decode(ctx, d.buffers[part][:0], in)
	if err == nil {
		*field, d.buffers[part] = decoded.JSON, decoded.JSON
		return nil
	}
	where := fmt.Sprintf("the %v at offset %d of partition %d", part, rec.Offset, rec.Partition)
	if errors.Is(err, serde.ErrRegistry) {
		return fmt.Errorf("decoding %s: %s; check --registry and --registry-user", where, appendForTerminal(nil, []byte(err.Error())))
	}
	if d.failures++; d.failures <= maxDecodeWarnings {
		fmt.Fprintf(d.warnings, "warning: %s is not decoded, because %.500s\n", where, appendForTerminal(nil, []byte(err.Error())))
	}
	return nil
}

func (d *recordDecoding) reportFailures() {
	if d.failures > maxDecodeWarnings {
		fmt.Fprintf(d.warnings, "warning: %d keys and values in all were not decoded\n", d.failures)
	}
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
	c.Flags().StringVar(&f.message, name+"-message", "", "the `name` of the Protobuf message in --"+name+"-subject; default: the first")
}

// newEncoders returns the encoder of the keys and that of the values. Each is nil if its part has no subject.
func (a *app) newEncoders(ctx context.Context, f produceFlags, headers []kgo.RecordHeader) (encoders [2]*serde.Encoder, _ error) {
	registry, err := a.connectToRegistry(f.registry)
	if err != nil {
		return encoders, err
	}
	defer registry.Close()
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	for i, s := range f.subjects {
		part := serde.Part(i)
		switch {
		case s.subject == "" && (s.message != "" || s.version != schemas.Latest):
			return encoders, usageErrorf("--%[1]v-version and --%[1]v-message need --%[1]v-subject", part)
		case s.subject == "":
			continue
		case part == serde.Key && f.separator == "":
			return encoders, usageErrorf("--key-subject needs --key-separator")
		case slices.ContainsFunc(headers, func(h kgo.RecordHeader) bool { return h.Key == part.IDHeader() }):
			return encoders, usageErrorf("use either --%v-subject or the header %s", part, part.IDHeader())
		}
		if encoders[part], err = serde.NewEncoder(ctx, registry, s.subject, s.version, s.message); schemas.StatusOf(err) == http.StatusNotFound {
			return encoders, &NotFoundError{err.Error()}
		} else if err != nil {
			return encoders, err
		}
	}
	return encoders, nil
}

// encodeRecord replaces the JSON in a record. An empty key becomes null. So does an empty value after a key, which
// is a tombstone. An empty line is an error, because it is more likely an accident.
func encodeRecord(r *kgo.Record, encoders [2]*serde.Encoder) (err error) {
	for part, field := range [...]*[]byte{serde.Key: &r.Key, serde.Value: &r.Value} {
		switch {
		case encoders[part] == nil:
		case len(*field) == 0 && (field == &r.Key || len(r.Key) > 0):
			*field = nil
		default:
			if *field, err = encoders[part].Encode(*field); err != nil {
				return fmt.Errorf("the %v does not fit its schema: %w", serde.Part(part), err)
			}
		}
	}
	return nil
}
