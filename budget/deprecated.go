package budget

// Limit returns the Capacity and the Limit of the disks' [Extent].
//
// Deprecated: Use [Keeper.Extent].
func (k *Keeper) Limit(maxPercent int64) (capacity, limit int64, err error) {
	e, err := k.Extent(maxPercent)
	return e.Capacity, e.Limit, err
}
