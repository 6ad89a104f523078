package export

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// Runs of one export exclude each other without conditional writes, and any of them may freeze at any point. Each run
// has a note: an object that holds its state.
//
// A run first stores an empty note whose key sorts after all notes that it has seen. Only then does it read the state.
// To commit, a run replaces its own note, and then checks that no later note exists. If none does, every later run will
// see this commit. Only then may the run delete a file that its state does not list. So no valid note lists a deleted
// file.
//
// The store may still carry out a failed upload at any later time, which would replace a newer state with an older one.
// So a run never reuses the key of a failed upload. Its next key sorts after that key, and before the keys of later
// runs.
//
// One race remains: an upload may arrive after another run has written _SUCCESS. The uploading run then deletes the
// file. If it dies first, the next run does.

var errTakenOver = errors.New("another run has taken this export over")

const numberDigits = 9

func isNoteName(key string) bool { return noteNumber(key) > 0 }

// noteNumber returns the number of a note's run, or 0 for another key.
func noteNumber(key string) int {
	rest, ok := strings.CutPrefix(key, notePrefix)
	digits, _, _ := strings.Cut(rest, "-")
	if n, err := strconv.Atoi(digits); ok && err == nil && len(digits) == numberDigits && strings.HasSuffix(key, ".json") {
		return n
	}
	return 0
}

func randomName() string { return strings.ToLower(rand.Text()[:10]) }

// listNotes returns the keys of the notes, with the latest run last.
func (p *place) listNotes(ctx context.Context) (keys []string, _ error) {
	objects, err := p.list(ctx, notePrefix)
	for _, o := range objects {
		if isNoteName(o.Key) {
			keys = append(keys, o.Key)
		}
	}
	return keys, err
}

// claim stores an empty note, so that earlier runs stop.
func (p *place) claim(ctx context.Context) error {
	notes, err := p.listNotes(ctx)
	if err != nil {
		return err
	}
	last := 0
	if len(notes) > 0 {
		last = noteNumber(notes[len(notes)-1])
	}
	p.run = fmt.Sprintf("%s%0*d-%s", notePrefix, numberDigits, last+1, randomName())
	return p.putNote(ctx, nil)
}

// noteKey returns the key of this run's note after a number of failed uploads.
func (p *place) noteKey(failures int) string {
	return fmt.Sprintf("%s-%0*d.json", p.run, numberDigits, failures)
}

func (p *place) putNote(ctx context.Context, text []byte) error {
	return p.try(ctx, func() error {
		err := objectstore.PutBytes(ctx, p.store, p.noteKey(p.failedNotes), text)
		if err != nil {
			p.failedNotes++
		}
		return err
	})
}

func (p *place) checkClaim(ctx context.Context) error {
	notes, err := p.listNotes(ctx)
	if err == nil && (len(notes) == 0 || !strings.HasPrefix(notes[len(notes)-1], p.run)) {
		return errTakenOver
	}
	return err
}

// withdraw deletes this run's notes. The run must not have committed.
func (p *place) withdraw(ctx context.Context) error {
	for failures := range p.failedNotes + 1 {
		if err := p.delete(ctx, p.noteKey(failures)); err != nil {
			return err
		}
	}
	return nil
}

// release empties a place that has no files yet.
func (p *place) release(ctx context.Context) error {
	if err := p.checkClaim(ctx); err != nil {
		return err
	}
	return p.withdraw(ctx)
}

// checkUpload calls checkClaim after an upload. If another run has taken over, it deletes the uploaded file, which no
// stored state lists. uploaded may be empty.
func (p *place) checkUpload(ctx context.Context, uploaded string) error {
	err := p.checkClaim(ctx)
	if errors.Is(err, errTakenOver) && uploaded != "" { // The other run may be finished, and would not delete it.
		return errors.Join(err, p.delete(ctx, uploaded))
	}
	return err
}

// commit stores the state. uploaded is as for checkUpload.
func (p *place) commit(ctx context.Context, s *State, uploaded string) error {
	if err := p.checkUpload(ctx, uploaded); err != nil {
		return err
	}
	text, err := encodeState(s)
	if err != nil {
		return err
	}
	if err := p.putNote(ctx, text); err != nil {
		return err
	}
	// Keep the file even if this check fails. A run that began since the first check sees it, and lists or deletes it.
	return p.checkClaim(ctx)
}
