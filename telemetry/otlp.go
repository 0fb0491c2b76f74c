package telemetry

import (
	"errors"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// errOTLP reports a payload that is not an OpenTelemetry MetricsData message.
var errOTLP = errors.New("malformed OpenTelemetry metrics")

// An otlpPoint is one data point pushed by a client.
type otlpPoint struct {
	name       string
	attributes []otlpAttribute
	counter    bool // monotonic, except for resets
	delta      bool // value is the change since the last push
	value      float64
}

type otlpAttribute struct{ key, value string }

// readOTLP decodes a MetricsData message (metrics.proto of opentelemetry-proto 1.0) and calls each
// for every gauge and sum point. A histogram yields two points, with the suffixes _count and _sum.
// Unknown fields are skipped and strings are copied. An error may follow valid points.
func readOTLP(data []byte, each func(otlpPoint)) error {
	return otlpFields(data, func(resource otlpField) error {
		if resource.number != 1 {
			return nil
		}
		return otlpFields(resource.bytes, func(scope otlpField) error {
			if scope.number != 2 {
				return nil
			}
			return otlpFields(scope.bytes, func(metric otlpField) error {
				if metric.number != 2 {
					return nil
				}
				return readOTLPMetric(metric.bytes, each)
			})
		})
	})
}

// An otlpField is one field of a protobuf message.
type otlpField struct {
	number protowire.Number
	bytes  []byte // a nested message or a string; nil for a number
	bits   uint64 // a number
}

func (f otlpField) double() float64 { return math.Float64frombits(f.bits) }

// otlpFields calls each for every field of the message b.
func otlpFields(b []byte, each func(otlpField) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errOTLP
		}
		b = b[n:]
		f := otlpField{number: number}
		switch kind {
		case protowire.VarintType:
			f.bits, n = protowire.ConsumeVarint(b)
		case protowire.Fixed64Type:
			f.bits, n = protowire.ConsumeFixed64(b)
		case protowire.BytesType:
			f.bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return errOTLP
		}
		b = b[n:]
		if err := each(f); err != nil {
			return err
		}
	}
	return nil
}

// The fields of a Metric that hold data points.
const (
	otlpGauge     protowire.Number = 5
	otlpSum       protowire.Number = 7
	otlpHistogram protowire.Number = 9
)

// readOTLPMetric decodes one Metric. Its name may follow its points.
func readOTLPMetric(b []byte, each func(otlpPoint)) error {
	var name string
	var data otlpField
	err := otlpFields(b, func(f otlpField) error {
		switch f.number {
		case 1:
			name = string(f.bytes)
		case otlpGauge, otlpSum, otlpHistogram:
			data = f
		}
		return nil
	})
	if err != nil || name == "" {
		return err
	}
	template := otlpPoint{name: name}
	if err := otlpFields(data.bytes, func(f otlpField) error {
		switch {
		case f.number == 2 && data.number != otlpGauge:
			template.delta = f.bits == 1
		case f.number == 3 && data.number == otlpSum:
			template.counter = f.bits != 0
		}
		return nil
	}); err != nil {
		return err
	}
	return otlpFields(data.bytes, func(f otlpField) error {
		switch {
		case f.number != 1:
			return nil
		case data.number == otlpHistogram:
			return readOTLPHistogram(f.bytes, template, each)
		}
		return readOTLPNumber(f.bytes, template, each)
	})
}

func readOTLPNumber(b []byte, p otlpPoint, each func(otlpPoint)) error {
	err := otlpFields(b, func(f otlpField) error {
		switch f.number {
		case 4:
			p.value = f.double()
		case 6:
			p.value = float64(int64(f.bits))
		case 7:
			return p.addAttribute(f.bytes)
		}
		return nil
	})
	if err == nil {
		each(p)
	}
	return err
}

func readOTLPHistogram(b []byte, p otlpPoint, each func(otlpPoint)) error {
	count := p
	sum := p
	count.name = p.name + "_count"
	sum.name = p.name + "_sum"
	count.counter = true
	err := otlpFields(b, func(f otlpField) error {
		switch f.number {
		case 4:
			count.value = float64(f.bits)
		case 5:
			sum.value = f.double()
		case 9:
			return p.addAttribute(f.bytes)
		}
		return nil
	})
	if err == nil {
		count.attributes = p.attributes
		sum.attributes = p.attributes
		each(count)
		each(sum)
	}
	return err
}

// addAttribute decodes a KeyValue. It skips values that are not scalars.
func (p *otlpPoint) addAttribute(b []byte) error {
	var a otlpAttribute
	scalar := false
	err := otlpFields(b, func(f otlpField) error {
		switch f.number {
		case 1:
			a.key = string(f.bytes)
		case 2:
			return otlpFields(f.bytes, func(v otlpField) error {
				scalar = true
				switch v.number {
				case 1:
					a.value = string(v.bytes)
				case 2:
					a.value = strconv.FormatBool(v.bits != 0)
				case 3:
					a.value = strconv.FormatInt(int64(v.bits), 10)
				case 4:
					a.value = strconv.FormatFloat(v.double(), 'g', -1, 64)
				default:
					scalar = false
				}
				return nil
			})
		}
		return nil
	})
	if err == nil && scalar && a.key != "" {
		p.attributes = append(p.attributes, a)
	}
	return err
}
