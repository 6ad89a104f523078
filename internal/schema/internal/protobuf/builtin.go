package protobuf

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"io"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/descriptorpb"
)

//go:embed builtin.txt
var builtinText string

// builtinSet has the files that a schema may import without a reference. All schemas share it.
type builtinSet struct {
	files    map[string]*file // By path.
	messages map[string]*message
}

var (
	builtinOnce  sync.Once
	builtinFiles builtinSet
)

// builtins parses the files at the first call, so that a broker without schemas does not pay for them.
func builtins() *builtinSet {
	builtinOnce.Do(func() {
		descriptors, err := readDescriptorProto()
		if err != nil {
			panic(fmt.Sprintf("BUG: the built-in file descriptor.proto: %v", err))
		}
		list := []*file{descriptors}
		set := builtinSet{files: map[string]*file{"google/protobuf/descriptor.proto": list[0]}, messages: map[string]*message{}}
		tokensLeft := maxTokens
		for _, part := range strings.Split(builtinText, "\n# ")[1:] {
			path, text, _ := strings.Cut(part, "\n")
			pkg := strings.ReplaceAll(path[:strings.LastIndexByte(path, '/')], "/", ".")
			f, err := parseText(`syntax = "proto3"; package `+pkg+";"+text, &tokensLeft)
			if err != nil {
				panic(fmt.Sprintf("BUG: the built-in file %s: %v", path, err))
			}
			set.files[path], list = f, append(list, f)
		}
		for _, f := range list {
			for _, m := range f.messages {
				m.wellKnown = m // See findWellKnown.
			}
		}
		if _, err := link(list, false); err != nil {
			panic(fmt.Sprintf("BUG: the built-in files: %v", err))
		}
		for _, f := range list {
			f.isBuiltin = true
			for _, m := range f.messages {
				set.messages[m.fullName] = m
			}
		}
		builtinFiles = set
	})
	return &builtinFiles
}

// readDescriptorProto returns google/protobuf/descriptor.proto, from Google's library.
func readDescriptorProto() (*file, error) {
	//nolint:staticcheck // Its successor needs package protodesc, whose init allocates 170 kB at every start.
	compressed, _ := new(descriptorpb.FileDescriptorProto).Descriptor()
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	f, _, err := readDescriptor(b)
	return f, err
}

// findWellKnown returns the built-in definition of a message that has a special form in JSON, or nil. A client
// may register its own copy of such a message, with any fields. The decoder must not rely on those.
func findWellKnown(m *message) *message {
	if m.file.pkg != "google.protobuf" || specialFormOf(m.fullName) == noSpecialForm {
		return nil
	}
	if m.wellKnown == m { // The built-in files are being linked.
		return m
	}
	return builtins().messages[m.fullName]
}
