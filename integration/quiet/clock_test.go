package quiet

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// Linux has no namespace for the wall clock, and libfaketime does not reach a Go program. So the nodes are built with
// a time.Now that adds a shift from a file. As after a real jump, the monotonic clock does not change.

// clockVariable names the file with the shift. testdata/clockshift.go.txt reads it.
const clockVariable = "CLOCK_SHIFT_FILE"

// buildWithShiftableClock builds the binary from this tree, and returns its path. With an empty cache it takes minutes,
// because nearly every package depends on package time.
func buildWithShiftableClock(t testing.TB) string {
	root, err := output(exec.Command("go", "env", "GOROOT"))
	must(t, err)
	dir, temp := filepath.Join(strings.TrimSpace(string(root)), "src", "time"), t.TempDir()
	source, err := os.ReadFile(filepath.Join(dir, "time.go"))
	must(t, err)
	const reading = "\tsec, nsec, mono := runtimeNow()\n"
	if strings.Count(string(source), reading) != 1 {
		t.Fatalf("time.Now in %s has changed; adapt buildWithShiftableClock", dir)
	}
	patched, overlayFile, bin := filepath.Join(temp, "time.go"), filepath.Join(temp, "overlay"), filepath.Join(temp, "moldau")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(dir, "time.go"):       patched,
		filepath.Join(dir, "clockshift.go"): integration.RepoPath("integration/quiet/testdata/clockshift.go.txt"),
	}})
	must(t, errors.Join(err, os.WriteFile(overlayFile, overlay, 0o600),
		os.WriteFile(patched, []byte(strings.Replace(string(source), reading, reading+"\tsec += *clockShift\n", 1)), 0o600)))
	_, err = output(exec.Command("go", "build", "-C", integration.RepoPath("."), "-overlay", overlayFile, "-o", bin, "./cmd/moldau"))
	must(t, err)
	return bin
}

func newClockFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "clock")
	must(t, os.WriteFile(file, make([]byte, 8), 0o600))
	return file
}

// shiftClock makes the wall clock of node i differ from the real one by the shift. It checks that the clock
// has jumped, and that the node is still ready.
func (r *run) shiftClock(i int, shift time.Duration) {
	file, err := os.OpenFile(r.clocks[i], os.O_WRONLY, 0) // The node has mapped the file, so it must not be truncated.
	must(r.t, err)
	must(r.t, errors.Join(binary.Write(file, binary.NativeEndian, int64(shift.Seconds())), file.Close()))

	date, err := r.curl(r.t.Context(), i, adminPort, "/readyz", "--output", os.DevNull, "--write-out", "%header{date}")
	must(r.t, err)
	if shown, err := time.Parse(time.RFC1123, string(date)); err != nil || (time.Until(shown)-shift).Abs() > time.Minute {
		r.t.Fatalf("the clock of node %d shows %q, and should be shifted by %v", i+1, date, shift)
	}
}
