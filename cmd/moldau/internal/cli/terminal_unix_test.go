//go:build unix

package cli

import (
	"os"
	"testing"
)

func TestNullDeviceIsNoTerminal(t *testing.T) {
	for name, want := range map[string]bool{os.DevNull: false, "/dev/zero": true} { // Any other character device may be a terminal.
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := isTerminal(f); got != want {
			t.Errorf("%s: got %v", name, got)
		}
		f.Close()
	}
}
