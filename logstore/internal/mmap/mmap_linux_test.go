package mmap

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestDontNeedLowersResidentMemory checks that the kernel no longer counts a mapping as resident
// memory of this process after ReleasePages.
func TestDontNeedLowersResidentMemory(t *testing.T) {
	const sizeBytes = 1 << 20
	f, m := openMappedFile(t, sizeBytes)
	if _, err := f.WriteAt(bytes.Repeat([]byte("x"), sizeBytes), 0); err != nil {
		t.Fatal(err)
	}
	b := m.Pin()
	defer m.Unpin()
	if n := bytes.Count(b, []byte("x")); n != sizeBytes { // Touches every page.
		t.Fatalf("%d bytes of %d", n, sizeBytes)
	}
	if got := residentKB(t, b); got != sizeBytes/1024 {
		t.Fatalf("%d KB resident after reading %d", got, sizeBytes/1024)
	}
	if err := m.ReleasePages(0, sizeBytes); err != nil {
		t.Fatal(err)
	}
	if got := residentKB(t, b); got != 0 {
		t.Errorf("%d KB resident after DontNeed", got)
	}
}

// residentKB returns the resident size of the mapping b in KiB, as /proc/self/smaps reports it.
func residentKB(t *testing.T, b []byte) (kb int) {
	t.Helper()
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skipf("no list of mappings: %v", err)
	}
	_, mine, ok := strings.Cut(string(smaps), strings.TrimPrefix(fmt.Sprintf("%p-", &b[0]), "0x"))
	if !ok {
		t.Fatal("mapping not found")
	}
	_, rss, _ := strings.Cut(mine, "\nRss:")
	if _, err := fmt.Sscan(rss, &kb); err != nil {
		t.Fatal(err)
	}
	return kb
}
