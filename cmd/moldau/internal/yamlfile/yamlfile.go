// Package yamlfile parses a user's YAML within limits, so that a wrong or generated file cannot exhaust the memory.
package yamlfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"
)

const (
	// MaxBytes is the limit for the size of a file.
	MaxBytes = 16 << 20
	// maxValues is the limit for the keys, values, lists and mappings together. Each takes about 200 bytes.
	maxValues = 500_000
	// maxKeys is the limit for one mapping, because the library compares each key with all others.
	maxKeys = 1000
)

var errTooManyValues = fmt.Errorf("the file has more than %d keys and values; split it", maxValues)

// Parse returns the top node of the only document, or nil if the text has none.
func Parse(text []byte) (*yaml.Node, error) {
	// The library builds the whole tree at once. It has at most two nodes for each of these signs.
	signs := 0
	for _, sign := range []string{",", ":", "[", "{", "?", "- ", "-\t", "-\n", "-\r"} {
		signs += bytes.Count(text, []byte(sign))
	}
	if signs > maxValues {
		return nil, errTooManyValues
	}
	var doc yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for {
		var next yaml.Node
		switch err := decoder.Decode(&next); {
		case errors.Is(err, io.EOF):
			return doc.Content[0], checkSize(doc.Content[0])
		case err != nil || next.Content[0].ShortTag() != "!!null": // A template may leave --- at the end.
			return nil, cmp.Or(err, errors.New("the file has more than one YAML document; remove the line --- between them"))
		}
	}
}

// checkSize counts the nodes as a reader meets them, for whom an alias repeats all nodes of its anchor.
func checkSize(top *yaml.Node) error {
	for nodes, i := []*yaml.Node{top}, 0; i < len(nodes); i++ {
		n := cmp.Or(nodes[i].Alias, nodes[i])
		if err := checkKeys(n); err != nil {
			return err
		}
		if nodes = append(nodes, n.Content...); len(nodes) > maxValues {
			return errTooManyValues
		}
	}
	return nil
}

// checkKeys also refuses a repeated key, because the library would make an error of each pair of repetitions.
func checkKeys(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	if len(n.Content) > 2*maxKeys {
		return fmt.Errorf("line %d: a mapping has more than %d keys; check that this is the right file", n.Line, maxKeys)
	}
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		if line, ok := lines[key.Value]; ok {
			return fmt.Errorf("line %d: the key %q is already defined in line %d", key.Line, key.Value, line)
		}
		lines[key.Value] = key.Line
	}
	return nil
}
