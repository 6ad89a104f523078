// Package s3 lets a broker keep tiered topics, backups and tables in Amazon S3 or a compatible server. It also adds
// client-side encryption, the parameter key-file, to buckets and to directories.
//
// The client is the AWS SDK for Go, so credentials, regions and endpoints come from the same variables and files as
// in other programs. See docs/guide/bucket.md.
//
// bucket.go has the four operations. client.go and credentials.go configure the SDK, and transport.go limits the time
// and the memory that a server can take.
package s3

import (
	"fmt"
	"io"
	"math"
	"os"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/objectstore/encrypted"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Plugin returns the plug-in for broker.Config.Plugins. It applies to moldau.remote.url and moldau.tables.url.
func Plugin() broker.Plugin { return host.Plugin{Name: "s3", OpenStore: Open} }

// Open returns the store of a URL with the scheme s3 or file. A directory and the key file are in fsys. Open reads the
// key file and the settings of AWS, but it makes no request and starts no goroutine.
func Open(address string, fsys vfs.FS) (objectstore.Store, error) {
	at, err := objectstore.ParseURL(address)
	if err != nil {
		return nil, err
	}
	var store objectstore.Store
	if at.Dir != "" {
		store = objectstore.NewDir(fsys, at.Dir)
	} else if store, err = newBucket(at.S3); err != nil {
		return nil, err
	}
	if at.KeyFile == "" {
		return store, nil
	}
	text, err := readKeyFile(fsys, at.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("key-file: %w", err)
	}
	keys, err := encrypted.ParseKeys(text)
	if err != nil {
		return nil, fmt.Errorf("key-file %s: %w", at.KeyFile, err)
	}
	return encrypted.New(store, keys), nil
}

func readKeyFile(fsys vfs.FS, path string) ([]byte, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return textfile.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64), path, textfile.MaxBytes)
}
