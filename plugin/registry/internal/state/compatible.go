package state

import (
	"errors"
	"fmt"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// comparison identifies a comparison of a candidate with a stored schema.
type comparison struct {
	older ParseKey
	schema.CompareOptions
}

// Check returns the reasons why the subject would not accept the candidate, or none. number is the version to
// compare with, Latest, or 0 for those that the subject's level asks for. An invalid schema is a reason.
func (im *Image) Check(c *Candidate, number int) (reasons []string, err error) {
	defer c.endDecision()
	var only *Version
	if number != 0 {
		if only, _ = im.Find(c.Subject, number, Live); only == nil && number != Latest {
			return nil, newVersionNotFound(c.Subject, number)
		}
	}
	if c.Text == "" {
		return []string{noSchema}, nil
	}
	content, err := c.prepare(im, Live)
	if err != nil {
		return []string{err.Error()}, nil // Confluent answers "not compatible".
	}
	if only != nil {
		return im.compare(c, only, im.Config(c.Subject))
	}
	im.inheritContract(c, &content)
	return im.compareByLevel(c, &content)
}

func (im *Image) checkCompatible(c *Candidate, content *record.Content) error {
	reasons, err := im.compareByLevel(c, content)
	if len(reasons) > 0 {
		return Errorf(Incompatible, "Schema being registered is incompatible with an earlier schema for subject '%s' at the level %s: %s",
			c.Subject, im.Config(c.Subject).Level, strings.Join(reasons, "; "))
	}
	return err
}

// compareByLevel compares with the newest live version, or with all for a transitive level. With a
// compatibilityGroup, only versions count that have the candidate's value of that property.
func (im *Image) compareByLevel(c *Candidate, content *record.Content) ([]string, error) {
	config := im.Config(c.Subject)
	group := content.Metadata.Property(config.Group)
	for v := range im.NewestFirst(c.Subject, Live) {
		if group != "" && v.Metadata.Property(config.Group) != group {
			continue
		}
		if reasons, err := im.compare(c, v, config); len(reasons) > 0 || err != nil || !strings.HasSuffix(config.Level, "_TRANSITIVE") {
			return reasons, err
		}
	}
	return nil, nil
}

func (im *Image) compare(c *Candidate, v *Version, config record.Config) (reasons []string, err error) {
	// A level that we do not know gets the strictest check.
	directions := []schema.Direction{schema.Backward, schema.Forward}
	switch strings.TrimSuffix(config.Level, "_TRANSITIVE") {
	case "NONE":
		return nil, nil
	case "BACKWARD":
		directions = directions[:1]
	case "FORWARD":
		directions = directions[1:]
	}
	var older *schema.Schema
	for _, d := range directions {
		key := comparison{im.parseKey(v), schema.CompareOptions{Direction: d, Lenient: config.Policy == "LENIENT"}}
		problems, known := c.problems[key]
		if !known {
			if err := c.ensureParsed(im); err != nil {
				return nil, err
			}
			if older == nil {
				older, err = im.Parse(v, c.Cache)
			}
			if _, ends := errors.AsType[*Error](err); ends {
				return nil, err
			}
			if err != nil {
				return []string{fmt.Sprintf("version %d cannot be parsed (%v); delete it, or set the level NONE", v.Number, err)}, nil
			}
			problems = schema.Compare(older, c.parsed, key.CompareOptions)
			c.problems[key] = problems
		}
		for _, p := range problems {
			reasons = append(reasons, fmt.Sprintf("%v (%s, compared with version %d)", p, p.Kind, v.Number))
		}
	}
	return reasons, nil
}
