package loadgen

import "math/rand/v2"

// values are the values of puts: incompressible letters and digits, which need no escaping in
// JSON, taken from one long text at changing offsets.
type values struct {
	pool []byte
	size int
}

// valueSpread is the number of offsets. Neighboring values must not overlap, or a system that
// compresses blocks of them would seem to write less.
const valueSpread = 4 << 20

func newValues(size int, seed uint64) *values {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	random := rand.New(rand.NewPCG(seed, 0x76616c756573))
	pool := make([]byte, size+valueSpread)
	for i := 0; i < len(pool); {
		for bits, n := random.Uint64(), 0; n < 10 && i < len(pool); n++ {
			pool[i] = letters[bits&63]
			bits >>= 6
			i++
		}
	}
	return &values{pool: pool, size: size}
}

func (v *values) at(n uint64) []byte {
	from := n * 1_000_003 % valueSpread // the prime scatters consecutive numbers
	return v.pool[from : from+uint64(v.size)]
}

// opSource generates the operations of one client.
type opSource struct {
	random *rand.PCG
	values *values
	keys   uint64
	// reads is the percentage of gets.
	reads uint64
	// items are the items of a batch; the next batch reuses them.
	items []Item
}

func newOpSource(cfg *Config, v *values, id int) opSource {
	s := opSource{random: rand.NewPCG(cfg.Seed, uint64(id)), values: v, keys: cfg.Keys}
	switch cfg.Workload {
	case WorkloadGet:
		s.reads = 100
	case WorkloadMixed:
		s.reads = uint64(cfg.ReadPercent)
	case WorkloadBatch:
		s.items = make([]Item, cfg.batchSize())
	}
	return s
}

func (s *opSource) next(op *Op) {
	op.Key = s.random.Uint64() % s.keys
	op.Kind = Put
	op.Value = nil
	draw := s.random.Uint64()
	if s.items != nil {
		s.batch(op, draw)
		return
	}
	if draw%100 < s.reads {
		op.Kind = Get
		return
	}
	op.Value = s.values.at(draw >> 32)
}

// batch makes a batch of the drawn key and others at equal distances from it. So it is spread
// over all keys and contains none twice.
func (s *opSource) batch(op *Op, draw uint64) {
	step := s.keys / uint64(len(s.items))
	for i := range s.items {
		n := uint64(i)
		s.items[i] = Item{Key: (op.Key + n*step) % s.keys, Value: s.values.at(draw>>32 + n)}
	}
	op.Kind = Batch
	op.Items = s.items
}
