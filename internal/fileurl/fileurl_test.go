package fileurl

import "testing"

func TestPath(t *testing.T) {
	for urlPath, onWindows := range map[string]string{
		"/C:/keys.json":       `C:\keys.json`,
		"/c:":                 `c:`,
		"C:/keys.json":        `C:\keys.json`,
		"/etc/C:/keys.json":   `\etc\C:\keys.json`,
		"//server/share/keys": `\\server\share\keys`,
		"keys.json":           `keys.json`,
		"":                    ``,
	} {
		if got := pathOn("windows", urlPath); got != onWindows {
			t.Errorf("%q on Windows is %q, want %q", urlPath, got, onWindows)
		}
		if got := pathOn("darwin", urlPath); got != urlPath {
			t.Errorf("%q on macOS is %q", urlPath, got)
		}
	}
}
