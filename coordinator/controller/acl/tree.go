package acl

import (
	"bytes"
	"slices"
	"strings"
)

// radixTree is an immutable radix tree with string keys; nil is the empty tree. One walk finds all keys
// that are prefixes of a name, which a B-tree or a map cannot do.
//
// The root has an empty label. Every other node has a value or at least two children.
type radixTree[V any] struct {
	label    string // The part of the key between the parent and this node.
	value    V      // The zero value unless hasValue is set.
	hasValue bool
	initials []byte // The first byte of each child's label, sorted.
	children []*radixTree[V]
}

// findChildForKey returns the child whose label is a prefix of key, and the rest of key. It returns nil if
// no child matches.
func (t *radixTree[V]) findChildForKey(key string) (*radixTree[V], string) {
	if key == "" {
		return nil, ""
	}
	if i := bytes.IndexByte(t.initials, key[0]); i >= 0 {
		if rest, ok := strings.CutPrefix(key, t.children[i].label); ok {
			return t.children[i], rest
		}
	}
	return nil, ""
}

// get returns the value of key, or the zero value.
func (t *radixTree[V]) get(key string) (value V) {
	for ; t != nil; t, key = t.findChildForKey(key) {
		if key == "" {
			return t.value
		}
	}
	return value
}

// copyWith returns a copy of the tree in which the key has the given value. If present is false, the key
// is removed from the copy instead.
func (t *radixTree[V]) copyWith(key string, value V, present bool) *radixTree[V] {
	var n radixTree[V]
	if t != nil {
		n = *t
	}
	switch {
	case key != "":
		n.replaceChild(key, value, present)
	case present:
		n.value, n.hasValue = value, true
	default:
		var zero V
		n.value, n.hasValue = zero, false
	}
	switch {
	case n.hasValue:
	case len(n.children) == 0:
		return nil
	case len(n.children) == 1 && n.label != "":
		return n.children[0].copyWithLabel(n.label + n.children[0].label)
	}
	return &n
}

// replaceChild sets or removes a key below the node t. It replaces the affected child with an
// updated copy. It modifies t itself in place, so t must not be shared with another tree.
func (t *radixTree[V]) replaceChild(key string, value V, present bool) {
	i, found := slices.BinarySearch(t.initials, key[0])
	t.initials, t.children = slices.Clone(t.initials), slices.Clone(t.children)
	if !found {
		t.initials, t.children = slices.Insert(t.initials, i, key[0]), slices.Insert(t.children, i, &radixTree[V]{label: key})
	}
	child, common := t.children[i], 0
	for common < min(len(key), len(child.label)) && key[common] == child.label[common] {
		common++
	}
	if rest := child.label[common:]; rest != "" {
		child = &radixTree[V]{label: key[:common], initials: []byte{rest[0]}, children: []*radixTree[V]{child.copyWithLabel(rest)}}
	}
	if t.children[i] = child.copyWith(key[common:], value, present); t.children[i] == nil {
		t.initials, t.children = slices.Delete(t.initials, i, i+1), slices.Delete(t.children, i, i+1)
	}
}

func (t *radixTree[V]) copyWithLabel(label string) *radixTree[V] {
	n := *t
	n.label = label
	return &n
}

// valueOfSmallestKey returns the value of the smallest key. The tree must not be empty.
func (t *radixTree[V]) valueOfSmallestKey() V {
	for !t.hasValue {
		t = t.children[0]
	}
	return t.value
}

// values iterates over the values in the order of their keys.
func (t *radixTree[V]) values(yield func(V) bool) {
	if t != nil {
		t.walk(yield)
	}
}

func (t *radixTree[V]) walk(yield func(V) bool) bool {
	if t.hasValue && !yield(t.value) {
		return false
	}
	for _, child := range t.children {
		if !child.walk(yield) {
			return false
		}
	}
	return true
}
