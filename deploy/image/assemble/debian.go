package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/ulikunitz/xz"
)

// pin is one file of a Debian package. docs/internals/releases.md says how to change it.
type pin struct {
	path    string // Below the root of a mirror.
	program string // The file that the image takes from the package.
	sha256  string
	sha1    string // Only the name of the file in Debian's archive of snapshots.
}

const (
	bashPath    = "pool/main/b/bash/bash-static_5.2.15-2+b13_"
	busyboxPath = "pool/main/b/busybox/busybox-static_1.35.0-4+deb12u1+b1_"
)

var pins = map[string][]pin{
	"amd64": {
		{bashPath + "amd64.deb", "bin/bash-static", "f62e37fc6c2c14417f270323066b4c621db5dc151a26f7a1f58e3fc24111d1c8", "bc7670b7ef566459d9fc6426e55e188a4786d0d7"},
		{busyboxPath + "amd64.deb", "bin/busybox", "3d3fdbe91d4660c873e14b092c213fe81c1da6362daa236eb25d0171eb108744", "388095e72f44cefd025b869d917e45108d124655"},
	},
	"arm64": {
		{bashPath + "arm64.deb", "bin/bash-static", "b592f626c16f70b65dc44a8018a49bd115c97249102f6a41260b10d9aa6428eb", "38eec13c9196bdd9fa28629b91e5cd9edfd2ec6f"},
		{busyboxPath + "arm64.deb", "bin/busybox", "732c9135564fc71337e0e05fb4da4d11e6c28c1834bce3e405e575afef2a52f5", "87bf504541e6583e6fef6ec0bc67537f53c327f2"},
	},
}

// The checksum protects a download, so plain HTTP is enough, and caching proxies can serve it.
const defaultMirror = "http://deb.debian.org/debian"

// snapshots keeps every file that a mirror has ever had. A mirror drops a version soon after the next one appears.
var snapshots = "http://snapshot.debian.org/file/"

func (p pin) name() string {
	name, _, _ := strings.Cut(path.Base(p.path), "_")
	return name
}

func (p pin) matches(data []byte) bool { return fmt.Sprintf("%x", sha256.Sum256(data)) == p.sha256 }

// open returns the files of the package by their paths. It downloads the package into the folder cache, unless it is there.
func (p pin) open(ctx context.Context, cache string) (map[string][]byte, error) {
	file := filepath.Join(cache, path.Base(p.path))
	if data, err := os.ReadFile(file); err == nil && p.matches(data) {
		return unpack(data)
	}
	var failures []error
	for _, url := range []string{strings.TrimRight(cmp.Or(os.Getenv("DEBIAN_MIRROR"), defaultMirror), "/") + "/" + p.path, snapshots + p.sha1} {
		data, err := download(ctx, url)
		if err == nil && !p.matches(data) {
			err = errors.New("the file has another checksum")
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("  %s: %w", url, err))
			continue
		}
		if err := cmp.Or(os.MkdirAll(cache, 0o755), os.WriteFile(file, data, 0o644)); err != nil {
			return nil, err
		}
		return unpack(data)
	}
	return nil, fmt.Errorf("cannot download Debian's package %s; set DEBIAN_MIRROR or http_proxy, or put the file at %s\n%w", p.name(), file, errors.Join(failures...))
}

func download(ctx context.Context, url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	// Some mirrors read a plus in a path as a space.
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ReplaceAll(url, "+", "%2b"), nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	const mostBytes = 64 << 20 // The packages have about 1 MB.
	return io.ReadAll(io.LimitReader(resp.Body, mostBytes))
}

// unpack returns the regular files of a package. A package is an ar archive, whose member data.tar.xz has the files.
func unpack(deb []byte) (map[string][]byte, error) {
	const magic, headerBytes = "!<arch>\n", 60
	for rest := bytes.TrimPrefix(deb, []byte(magic)); len(rest) >= headerBytes; {
		name := strings.TrimRight(string(rest[:16]), " /")
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		if rest = rest[headerBytes:]; err != nil || size < 0 || size > len(rest) {
			break
		}
		if name == "data.tar.xz" {
			return readTarXZ(rest[:size])
		}
		rest = rest[min(size+size%2, len(rest)):]
	}
	return nil, errors.New("the package has no data.tar.xz")
}

func readTarXZ(data []byte) (map[string][]byte, error) {
	plain, err := xz.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for r := tar.NewReader(plain); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err == nil && h.Typeflag == tar.TypeReg {
			files[path.Clean(h.Name)], err = io.ReadAll(r)
		}
		if err != nil {
			return nil, err
		}
	}
}
