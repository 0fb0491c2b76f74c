package idempotence

// windowBatches is the size of the deduplication window: the number of batches that an idempotent
// producer may have in flight.
const windowBatches = 5

// batch is an entry of a producer's deduplication window.
type batch struct {
	lastSequence int32
	offsetDelta  int32 // last offset minus first offset
	lastOffset   int64
	timestamp    int64 // maximum record timestamp, in Unix milliseconds
}

func (b *batch) firstSequence() int32 { return subSequence(b.lastSequence, b.offsetDelta) }
func (b *batch) firstOffset() int64   { return b.lastOffset - int64(b.offsetDelta) }

// producer is the state of one producer id. Its batches form a ring buffer.
type producer struct {
	epoch            int16 // -1 if unknown
	count            uint8 // number of batches
	head             uint8 // index of the oldest batch
	coordinatorEpoch int32 // -1 before the first marker
	lastTimestamp    int64 // record timestamp of the last batch or marker, or -1
	appended         int64 // broker time of the last append
	txnFirst         int64 // first offset of the open transaction, or -1
	batches          [windowBatches]batch
}

func newProducer() *producer {
	return &producer{epoch: none, coordinatorEpoch: none, lastTimestamp: none, txnFirst: none}
}

// at returns the i-th oldest batch.
func (p *producer) at(i int) *batch {
	return &p.batches[(int(p.head)+i)%windowBatches]
}

// newest returns the last batch, or nil if the window is empty.
func (p *producer) newest() *batch {
	if p.count == 0 {
		return nil
	}
	return p.at(int(p.count) - 1)
}

// lastSequence returns the last sequence number, or -1 if the window is empty.
func (p *producer) lastSequence() int32 {
	if b := p.newest(); b != nil {
		return b.lastSequence
	}
	return none
}

// setEpoch sets the epoch, and clears the window if the epoch changes.
func (p *producer) setEpoch(epoch int16) {
	if p.epoch != epoch {
		p.epoch = epoch
		p.count = 0
		p.head = 0
	}
}

// add appends b to the window, and evicts the oldest batch if the window is full.
func (p *producer) add(b batch) {
	if p.count == windowBatches {
		p.batches[p.head] = b
		p.head = (p.head + 1) % windowBatches
		return
	}
	*p.at(int(p.count)) = b
	p.count++
}

// find returns the batch with exactly this sequence range, or nil.
func (p *producer) find(first, last int32) *batch {
	for i := int(p.count) - 1; i >= 0; i-- {
		if b := p.at(i); b.lastSequence == last && b.firstSequence() == first {
			return b
		}
	}
	return nil
}
