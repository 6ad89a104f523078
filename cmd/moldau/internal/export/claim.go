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

// This file makes sure that only the latest run (process) of an export commits, although buckets have no conditional writes and
// a run may freeze at any point. Each run has a note: an object at the destination that holds the run's [State].
//
// A run first stores an empty note whose key sorts after all notes that it has seen. Only then does it read the state from the earlier
// notes. To commit, a run overwrites its own note, and then checks that no later note exists. If none does, every later run will see this
// commit. Only then may the run delete a Parquet file that its state does not list. So no run resumes from a note that lists a deleted file.
//
// The store may still complete a failed upload of a note at any later time, which would replace a newer state with an older
// one. So a run never reuses the key of a failed upload. Its next key sorts after that key, and before the keys of later runs.
//
// One race remains: a Parquet file may arrive after another run has written _SUCCESS, which marks the export as finished. Readers would
// see its rows twice, so the run that uploaded the file deletes it. If that run dies first, the next run deletes the file.

var errTakenOver = errors.New("another run has taken this export over")

const numberDigits = 9

func isNoteName(key string) bool { return noteNumber(key) > 0 }

// noteNumber returns the run number in the key of a note, the object in which a run stores its state. It returns 0 for any other key.
func noteNumber(key string) int {
	rest, ok := strings.CutPrefix(key, notePrefix)
	digits, _, _ := strings.Cut(rest, "-")
	if n, err := strconv.Atoi(digits); ok && err == nil && len(digits) == numberDigits && strings.HasSuffix(key, ".json") {
		return n
	}
	return 0
}

func randomName() string { return strings.ToLower(rand.Text()[:10]) }

// listNotes returns the keys of the objects in which the runs of the export store their state, with the latest run last.
func (p *place) listNotes(ctx context.Context) (keys []string, _ error) {
	objects, err := p.list(ctx, notePrefix, 0)
	for _, o := range objects {
		if isNoteName(o.Key) {
			keys = append(keys, o.Key)
		}
	}
	return keys, err
}

// claim takes the export over. It stores an empty state object (note) with the next run number. Earlier runs stop when they see it.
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

// noteKey returns the key of this run's state object after a number of failed uploads. Each failure leads to a new key, because
// the object store may still complete the failed upload later, and so overwrite a newer state.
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

// withdraw undoes claim by deleting this run's state objects (notes). The run must not have committed any rows.
func (p *place) withdraw(ctx context.Context) error {
	for failures := range p.failedNotes + 1 {
		if err := p.delete(ctx, p.noteKey(failures)); err != nil {
			return err
		}
	}
	return nil
}

// release deletes this run's state objects (notes), unless another run has taken over. The export must have no Parquet files yet.
func (p *place) release(ctx context.Context) error {
	if err := p.checkClaim(ctx); err != nil {
		return err
	}
	return p.withdraw(ctx)
}

// checkUpload returns errTakenOver if a later run has taken the export over. It then deletes the Parquet file named uploaded,
// because no stored state lists that file. uploaded is "" if the caller has uploaded nothing.
func (p *place) checkUpload(ctx context.Context, uploaded string) error {
	err := p.checkClaim(ctx)
	if errors.Is(err, errTakenOver) && uploaded != "" { // The other run may be finished, and would not delete it.
		return errors.Join(err, p.delete(ctx, uploaded))
	}
	return err
}

// commit stores the state, or fails if a later run has taken over. uploaded names the Parquet file added since the last commit, or is "".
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
	// Keep the uploaded file even if a later run has taken over by now. That run sees the file, and either lists it in its state or deletes it.
	return p.checkClaim(ctx)
}
