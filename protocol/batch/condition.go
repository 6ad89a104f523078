package batch

// A producer sends 0 as the base offset of a batch. Moldau also accepts conditionMark there, with an offset in
// the lower bits, and then appends the batch only if the log ends at that offset. The condition is in this field
// because Apache Kafka refuses such a batch, whereas it would ignore a tagged field and append.
const (
	conditionMark = 0x4d4c << 48
	// MaxConditionOffset is the highest offset that a condition can name.
	MaxConditionOffset = 1<<48 - 1
)

// SetAppendCondition asks the leader to append the batch only at the given offset. The CRC stays valid.
func (b Batch) SetAppendCondition(offset int64) { b.SetBaseOffset(conditionMark | offset) }

// AppendCondition returns the offset at which a producer's batch must be appended, if it has a condition.
func (b Batch) AppendCondition() (offset int64, ok bool) {
	base := b.BaseOffset()
	return base & MaxConditionOffset, base&^MaxConditionOffset == conditionMark
}
