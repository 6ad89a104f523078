package schema

import (
	"cmp"
	"errors"
	"fmt"
)

// The limits of a schema together with all that it refers to.
const (
	maxTextBytes      = 4 << 20
	maxReferences     = 1000
	maxReferenceDepth = 100
)

var errTooLarge = errors.New("the schema and its references have more than 4 MiB of text")

type subjectVersion struct {
	subject string
	version int
}

// referenced is a schema that was resolved.
type referenced struct {
	Reference // The first that named it.
	text      string
	names     []string
	isOpen    bool // Its own references are being resolved.
}

// loader resolves the references of a schema, and theirs.
type loader struct {
	typ       Type
	resolve   Resolver
	byVersion map[subjectVersion]*referenced
	names     map[string]bool
	counted   []Reference   // The first one with each name.
	order     []*referenced // Each schema follows those that it refers to.
	textBytes int
}

func load(src Source, resolve Resolver) (*loader, error) {
	l := &loader{typ: cmp.Or(src.Type, Avro), resolve: resolve, byVersion: map[subjectVersion]*referenced{}, names: map[string]bool{}}
	return l, l.visit(src, 0)
}

func (r Reference) wrap(err error) error {
	return fmt.Errorf("the reference %.200q to version %d of the subject %.200q: %w", r.Name, r.Version, r.Subject, err)
}

func (l *loader) visit(src Source, depth int) error {
	if l.textBytes += len(src.Text); l.textBytes > maxTextBytes {
		return errTooLarge
	}
	for _, ref := range src.References {
		key := subjectVersion{ref.Subject, ref.Version}
		known := l.byVersion[key]
		switch {
		case known != nil && known.isOpen:
			return ref.wrap(errors.New("its references lead back to it"))
		case l.names[ref.Name]:
			// Two imported schemas often use different versions of a third. A name can mean only one: the first.
			continue
		case len(l.names) == maxReferences:
			return fmt.Errorf("the schema has more than %d references, with those of its references", maxReferences)
		case depth == maxReferenceDepth:
			return fmt.Errorf("the references are nested more than %d levels deep", maxReferenceDepth)
		case l.resolve == nil:
			return ref.wrap(errors.New("there is no registry to ask"))
		}
		l.names[ref.Name], l.counted = true, append(l.counted, ref)
		if known != nil {
			known.names = append(known.names, ref.Name)
			continue
		}
		target, err := l.resolve(ref)
		if err != nil {
			return ref.wrap(err)
		}
		if typ := cmp.Or(target.Type, Avro); typ != l.typ {
			return ref.wrap(fmt.Errorf("it is %.40s, not %s", typ, l.typ))
		}
		r := &referenced{Reference: ref, text: target.Text, names: []string{ref.Name}, isOpen: true}
		l.byVersion[key] = r
		if err := l.visit(target, depth+1); err != nil {
			return err
		}
		r.isOpen, l.order = false, append(l.order, r)
	}
	return nil
}

// each gives add each referenced schema with its names.
func (l *loader) each(add func(text string, names []string) error) error {
	for _, r := range l.order {
		if err := add(r.text, r.names); err != nil {
			return r.wrap(err)
		}
	}
	return nil
}
