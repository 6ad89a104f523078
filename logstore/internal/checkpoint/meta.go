package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"

	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// MetaProperties is the file with the ids of the cluster, the node and the data directory.
const MetaProperties = "meta.properties"

// metaVersion is the version of meta.properties that is written when a directory is formatted.
const metaVersion = 1

// MetaPropertiesContent is the content of meta.properties.
type MetaPropertiesContent struct {
	// Version is 1, or 0 if a ZooKeeper-mode broker wrote the file. In version 0 the cluster
	// id and node id may be missing, and the key of the node id is broker.id.
	Version   int
	ClusterID string     // Empty if missing.
	NodeID    int32      // -1 if missing.
	Directory kafkaid.ID // Zero if missing, as before Kafka 3.7.
}

// Keys in meta.properties.
const (
	keyVersion   = "version"
	keyCluster   = "cluster.id"
	keyBroker    = "broker.id"
	keyNode      = "node.id"
	keyDirectory = "directory.id"
)

// EncodeMetaProperties returns the content of meta.properties, sorted by key.
func EncodeMetaProperties(m MetaPropertiesContent) []byte {
	if m.Version > 0 && (m.ClusterID == "" || m.NodeID < 0) {
		panic(fmt.Sprintf("BUG: meta.properties without cluster or node: %+v", m))
	}
	p := properties.NewProperties()
	p.DisableExpansion = true
	p.WriteSeparator = "="
	set := func(key, value string) {
		if _, _, err := p.Set(key, value); err != nil {
			panic(fmt.Sprintf("BUG: meta.properties, key %s: %v", key, err))
		}
	}
	node := keyNode
	if m.Version == 0 {
		node = keyBroker
	}
	if m.ClusterID != "" {
		set(keyCluster, m.ClusterID)
	}
	if m.NodeID >= 0 {
		set(node, strconv.Itoa(int(m.NodeID)))
	}
	if m.Directory != (kafkaid.ID{}) {
		set(keyDirectory, m.Directory.String())
	}
	set(keyVersion, strconv.Itoa(m.Version))
	p.Sort()
	var b bytes.Buffer
	if _, err := p.Write(&b, properties.ISO_8859_1); err != nil {
		panic(fmt.Sprintf("BUG: meta.properties: %v", err))
	}
	return escapeNonASCII(b.String())
}

// escapeNonASCII replaces non-ASCII characters with Java's \uXXXX escapes. The properties
// library writes some of these characters as UTF-8, which Java would read as two characters.
func escapeNonASCII(text string) []byte {
	var b []byte
	for _, r := range text {
		if r < utf8.RuneSelf {
			b = append(b, byte(r))
		} else {
			b = fmt.Appendf(b, "\\u%04x", r)
		}
	}
	return b
}

// DecodeMetaProperties decodes meta.properties of version 0 or 1.
func DecodeMetaProperties(data []byte) (MetaPropertiesContent, error) {
	// People edit this file. Its values are still read as Latin-1, because Apache Kafka must find the same ids in it.
	data, err := textfile.Decode(data, MetaProperties)
	if wrong, ok := errors.AsType[*textfile.EncodingError](err); ok {
		return MetaPropertiesContent{}, &CorruptFileError{Reason: fmt.Sprintf("not a properties file, because of line %d: %s", wrong.Line, wrong.Cause)}
	}
	loader := properties.Loader{Encoding: properties.ISO_8859_1, DisableExpansion: true}
	p, err := loader.LoadBytes(data)
	if err != nil {
		return MetaPropertiesContent{}, &CorruptFileError{Reason: "not a properties file: " + err.Error()}
	}
	text, ok := p.Get(keyVersion)
	if !ok {
		text = "0"
	}
	version, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32)
	if err != nil || version < 0 {
		return MetaPropertiesContent{}, newInvalidPropertyError(data, keyVersion, text, "not a number from 0 on")
	}
	if version > metaVersion {
		return MetaPropertiesContent{}, &UnknownVersionError{Version: int(version), Max: metaVersion}
	}
	m := MetaPropertiesContent{Version: int(version), NodeID: -1}
	m.ClusterID, ok = p.Get(keyCluster)
	if (!ok || m.ClusterID == "") && version > 0 {
		return MetaPropertiesContent{}, &CorruptFileError{Reason: keyCluster + " is missing"}
	}
	node := keyNode
	if version == 0 {
		node = keyBroker
	}
	if text, ok := p.Get(node); ok {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil || id < 0 {
			return MetaPropertiesContent{}, newInvalidPropertyError(data, node, text, "not a number from 0 on")
		}
		m.NodeID = int32(id)
	} else if version > 0 {
		return MetaPropertiesContent{}, &CorruptFileError{Reason: node + " is missing"}
	}
	if text, ok := p.Get(keyDirectory); ok {
		if m.Directory, err = ParseUUID(text); err != nil {
			return MetaPropertiesContent{}, newInvalidPropertyError(data, keyDirectory, text, "not 22 characters of URL-safe base64")
		}
	}
	return m, nil
}

// newInvalidPropertyError returns the error for a key with an invalid value. The error includes the line that
// sets the key, if that line is found.
func newInvalidPropertyError(data []byte, key, value, reason string) error {
	e := &CorruptFileError{Reason: fmt.Sprintf("%s=%s is %s", key, truncateForErrorMessage(value), reason)}
	for i, line := range splitLines(data) {
		if strings.HasPrefix(strings.TrimSpace(line), key) {
			e.Line, e.Text = i+1, line
		}
	}
	return e
}

// ReadMetaProperties reads meta.properties. If the file is missing, the error wraps fs.ErrNotExist. A
// missing file means that the data directory is not formatted.
func ReadMetaProperties(fsys vfs.FS, path string) (MetaPropertiesContent, error) {
	return readAndDecodeFile(fsys, path, DecodeMetaProperties)
}

// WriteMetaProperties replaces meta.properties.
func WriteMetaProperties(fsys vfs.FS, path string, m MetaPropertiesContent) error {
	return vfs.WriteFileAtomic(fsys, path, EncodeMetaProperties(m))
}
