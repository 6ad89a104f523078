package tables

import "context"

// A semaphore serves its callers in the order of arrival, but gives every second free slot to an urgent caller.
type semaphore struct {
	slots chan struct{}
	// handover passes a slot directly from a caller that has finished to an urgent one.
	handover chan struct{}
}

func newSemaphore(slots int64) semaphore {
	return semaphore{make(chan struct{}, slots), make(chan struct{})}
}

func (s semaphore) run(ctx context.Context, work func() error) error {
	return s.runOrOvertake(ctx, nil, work)
}

// runOrOvertake waits for a slot and calls work. Once the channel urgent is closed, the caller may overtake others that wait.
func (s semaphore) runOrOvertake(ctx context.Context, urgent <-chan struct{}, work func() error) error {
	for handover := (chan struct{})(nil); ; {
		select {
		case <-urgent:
			urgent, handover = nil, s.handover
		case <-handover:
			err := work()
			<-s.slots // Do not hand the slot to another urgent caller, because they could starve all others.
			return err
		case s.slots <- struct{}{}:
			err := work()
			select {
			case s.handover <- struct{}{}:
			default:
				<-s.slots
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// without gives the caller's slot to others while wait runs, and then waits for a slot again. The caller must hold one.
func (s semaphore) without(wait func()) {
	<-s.slots
	wait()
	s.slots <- struct{}{}
}
