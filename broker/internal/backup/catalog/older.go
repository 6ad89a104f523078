package catalog

// Release 0.1.0 stored restore points without Age, Retention and IntervalMs, and without Tiered and TieredEpoch of their partitions.

// NamesTieredNeeds reports whether the restore point says which tiered records it needs. One of release 0.1.0 may need all.
func (c *RestorePoint) NamesTieredNeeds() bool { return c.Retention != Retention{} }
