// Package fileurl turns the path of a file URL into a path of this system.
package fileurl

import (
	"regexp"
	"runtime"
	"strings"
)

// Path returns the file that a URL names. urlPath is the URL's path without escapes, such as "/C:/keys.json"
// of file:///C:/keys.json.
func Path(urlPath string) string { return pathOn(runtime.GOOS, urlPath) }

var beforeDrive = regexp.MustCompile(`^/([A-Za-z]:)`)

func pathOn(system, urlPath string) string {
	if system != "windows" {
		return urlPath
	}
	return strings.ReplaceAll(beforeDrive.ReplaceAllString(urlPath, "$1"), "/", `\`)
}
