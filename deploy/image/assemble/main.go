// Command assemble writes the file systems of Moldau's images as tar files, without the binary. It needs no tool of
// Debian, no root and no container, and it runs none of the programs that it packs. deploy/image/build calls it.
//
//	assemble -repository DIR -context DIR ARCH...
package main

import (
	"archive/tar"
	"bytes"
	"context"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// The container may run as the image's user, as another user of group 0 (OpenShift), or as any user (docker run
// --user). So every user may change what is in these folders. A new volume gets the mode of the folder on which it is mounted.
var openFolders = []string{
	"bitnami", "etc/confluent", "etc/kafka", "etc/redpanda", "mnt/shared", "opt/kafka", "var/lib/kafka", "var/lib/redpanda",
	"data", "kafka", "tmp/kafka-logs", "tmp/kraft-combined-logs",
}

// emptyFolders are not in deploy/image/rootfs, because git does not keep them.
var emptyFolders = []string{
	"bitnami/kafka/config", "bitnami/kafka/data", "etc/kafka/secrets", "mnt/shared/config", "root", "run", "usr/local/bin",
	"var/lib/kafka/data", "var/lib/redpanda/data",
}

// otherLinks are the symbolic links that are no programs, with their targets. They are not in deploy/image/rootfs, because a
// clone on Windows makes a text file of a link.
var otherLinks = map[string]string{
	"bin": "usr/bin", "sbin": "usr/bin", "usr/sbin": "bin",
	"entrypoint.sh":              "opt/bitnami/scripts/kafka/entrypoint.sh",
	"run.sh":                     "opt/bitnami/scripts/kafka/run.sh",
	"etc/kafka/kafka.properties": "/opt/kafka/config/server.properties",
	"opt/bitnami/kafka/bin":      "/opt/kafka/bin",
	"opt/bitnami/kafka/config":   "/opt/kafka/config",
}

const imageUser = 1000

func main() {
	repository := flag.String("repository", ".", "the root of Moldau's repository")
	contextDir := flag.String("context", "bin/image", "the folder that gets the tar files; it must have THIRD-PARTY-LICENSES")
	flag.Parse()
	for _, arch := range flag.Args() {
		if err := assemble(context.Background(), *repository, *contextDir, arch); err != nil {
			fmt.Fprintln(os.Stderr, "deploy/image/assemble:", err)
			os.Exit(1)
		}
	}
}

func assemble(ctx context.Context, repository, contextDir, arch string) error {
	if pins[arch] == nil {
		return fmt.Errorf("there is no image for the processor %s; set ARCH to one of %v", arch, slices.Sorted(maps.Keys(pins)))
	}
	root := tree{}
	if err := root.addFolder(filepath.Join(repository, "deploy/image/rootfs")); err != nil {
		return err
	}
	root["etc/kafka/docker/server.properties"] = root["opt/kafka/config/server.properties"] // An unchanged copy, as in apache/kafka.
	links, err := os.ReadFile(filepath.Join(repository, "deploy/image/links"))
	if err != nil {
		return err
	}
	root.addLinks(string(links))
	for name, target := range otherLinks {
		root[name] = entry{link: target}
	}
	for _, p := range pins[arch] {
		files, err := p.open(ctx, filepath.Join(repository, "bin/debian"))
		if err != nil {
			return err
		}
		copyright := "usr/share/doc/" + p.name() + "/copyright"
		if files[p.program] == nil || files[copyright] == nil {
			return fmt.Errorf("%s lacks %s or %s", p.path, p.program, copyright)
		}
		root["usr/bin/"+strings.TrimSuffix(path.Base(p.program), "-static")] = entry{mode: 0o755, data: files[p.program]}
		root[copyright] = entry{mode: 0o644, data: files[copyright]}
	}
	for _, file := range []string{filepath.Join(repository, "LICENSE"), filepath.Join(contextDir, "THIRD-PARTY-LICENSES")} {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		root["usr/share/doc/moldau/"+filepath.Base(file)] = entry{mode: 0o644, data: text}
	}
	for _, name := range slices.Concat(openFolders, emptyFolders) {
		root[name] = entry{folder: true, mode: 0o755}
	}
	temporary := entry{folder: true, mode: 0o1777}
	root["tmp"] = temporary
	if arch == runtime.GOARCH { // The tests of Kubernetes use it outside of a container.
		if err := os.WriteFile(filepath.Join(contextDir, "busybox"), root["usr/bin/busybox"].data, 0o755); err != nil {
			return err
		}
	}
	if err := root.write(filepath.Join(contextDir, "rootfs-"+arch+".tar")); err != nil {
		return err
	}
	return tree{"tmp": temporary, "var/lib/kafka/data": root["var/lib/kafka/data"]}.write(filepath.Join(contextDir, "bare.tar"))
}

// tree is a file system. Its keys are paths without the first slash. It need not list the parents of an entry.
type tree map[string]entry

type entry struct {
	folder bool
	link   string // The target of a symbolic link.
	mode   int64
	data   []byte
}

// addFolder adds the files below dir. Scripts are executable, whatever the checkout's file system says.
func (t tree) addFolder(dir string) error {
	fsys := os.DirFS(dir)
	return fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		e := entry{mode: 0o644}
		if e.data, err = fs.ReadFile(fsys, name); bytes.HasPrefix(e.data, []byte("#!")) {
			e.mode = 0o755
		}
		t[name] = e
		return err
	})
}

// addLinks adds the links that the text of deploy/image/links names.
func (t tree) addLinks(text string) {
	var target string
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for name := range strings.FieldsSeq(line) {
			if program, isHead := strings.CutSuffix(name, ":"); isHead {
				target = program
				continue
			}
			t["usr/bin/"+name] = entry{link: target}
			if strings.HasPrefix(name, "kafka-") || strings.HasPrefix(name, "zookeeper-") {
				t["opt/kafka/bin/"+name+".sh"] = entry{link: target}
			}
		}
	}
}

// write writes a tar file. The same tree gives the same bytes, so the engine can reuse its layer.
func (t tree) write(file string) error {
	all := maps.Clone(t)
	for name := range t {
		for dir := path.Dir(name); dir != "." && !all[dir].folder; dir = path.Dir(dir) {
			all[dir] = entry{folder: true, mode: 0o755}
		}
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := w.WriteHeader(all[name].header(name)); err != nil {
			return err
		}
		if _, err := w.Write(all[name].data); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return os.WriteFile(file, out.Bytes(), 0o644)
}

func (e entry) header(name string) *tar.Header {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: e.mode, Size: int64(len(e.data)), ModTime: time.Unix(0, 0)}
	switch {
	case e.folder:
		h.Typeflag, h.Name = tar.TypeDir, name+"/"
	case e.link != "":
		h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, e.link, 0o777
	}
	if slices.ContainsFunc(openFolders, func(open string) bool { return name == open || strings.HasPrefix(name, open+"/") }) {
		h.Uid, h.Mode = imageUser, h.Mode|0o666
	}
	return h
}
