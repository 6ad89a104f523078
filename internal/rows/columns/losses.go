package columns

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/internal/units"
)

// A Loss counts the rows in which one column could not hold the data of the Kafka record, for one reason such as a date out of
// range. Such a row has no error, and keeps the record's undecoded value in _kafka.raw.
type Loss struct {
	Column string           `json:"column,omitzero"` // A path such as address.zip, or "" for the row as a whole.
	Reason typed.LossReason `json:"reason"`
	Rows   int64            `json:"rows"`
}

// String returns a sentence for a person.
func (l Loss) String() string {
	subject := "the table"
	if l.Column != "" {
		subject = fmt.Sprintf("the column %q", l.Column)
	}
	return fmt.Sprintf("in %s, %s %s", units.Count(l.Rows, "row"), subject, l.Reason)
}

func (l Loss) hasCauseOf(other Loss) bool {
	return l.Column == other.Column && l.Reason == other.Reason
}

// Losses counts, for a set of rows, the data of their Kafka records that the columns could not hold. The zero value is empty.
type Losses struct {
	Rows int64 `json:"rows,omitzero"` // The rows that lack anything.
	// Causes has one entry for each pair of a column and a reason. Only the first maxCauses pairs are kept.
	Causes []Loss `json:"causes,omitempty"`
}

// maxCauses limits Losses.Causes, because each commit of a table stores that list and must stay small.
const maxCauses = 20

// Add adds the losses of other rows. It changes Causes in place.
func (l *Losses) Add(more Losses) {
	l.Rows += more.Rows
	for _, loss := range more.Causes {
		if i := slices.IndexFunc(l.Causes, loss.hasCauseOf); i >= 0 {
			l.Causes[i].Rows += loss.Rows
		} else if len(l.Causes) < maxCauses {
			l.Causes = append(l.Causes, loss)
		}
	}
}

// Describe returns a sentence for each cause.
func (l Losses) Describe() (sentences []string) {
	for _, loss := range l.Causes {
		sentences = append(sentences, loss.String())
	}
	return sentences
}

// Losses returns what the columns could not hold of the record last passed to Append. The result is valid until the next call of Append.
func (c *Converter) Losses() Losses {
	return Losses{Rows: int64(min(len(c.losses), 1)), Causes: c.losses}
}

func (c *Converter) noteLosses(p *plan, t *typed.Type) {
	first := 0
	if isRecord(t) {
		first = 1
	}
	for _, lost := range c.values.Losses {
		loss := Loss{Column: p.pathTo(&c.values, first, lost.Item), Reason: lost.Reason, Rows: 1}
		if !slices.ContainsFunc(c.losses, loss.hasCauseOf) { // A list can have many.
			c.losses = append(c.losses, loss)
		}
	}
}

// pathTo returns the path, such as address.zip, of the column that holds the decoded value v.Items[item], or "" if no column does. i is
// the index in v.Items at which the values of p's fields begin. For a value inside a list or a map, the path ends at that list or map.
func (p *plan) pathTo(v *typed.Values, i, item int) string {
	for k := 0; k < len(p.parts) && i <= item; k, i = k+1, v.Next(i) {
		switch part := &p.parts[k]; {
		case item >= v.Next(i):
		case item > i && part.column.Kind == typed.Struct:
			return part.column.Name + "." + part.pathTo(v, i+1, item)
		default:
			return part.column.Name
		}
	}
	return ""
}
