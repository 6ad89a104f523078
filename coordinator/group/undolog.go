package group

import "slices"

// undoLog records changes of maps, so that they can be rolled back. A nil *undoLog records nothing.
type undoLog []func()

// rollBack reverts all changes, and empties the log.
func (u *undoLog) rollBack() {
	for _, revert := range slices.Backward(*u) {
		revert()
	}
	*u = nil
}

func setEntry[K comparable, V any](u *undoLog, m map[K]V, key K, value V) {
	rememberEntry(u, m, key)
	m[key] = value
}

func deleteEntry[K comparable, V any](u *undoLog, m map[K]V, key K) {
	rememberEntry(u, m, key)
	delete(m, key)
}

func rememberEntry[K comparable, V any](u *undoLog, m map[K]V, key K) {
	if u == nil {
		return
	}
	if old, ok := m[key]; ok {
		*u = append(*u, func() { m[key] = old })
	} else {
		*u = append(*u, func() { delete(m, key) })
	}
}
