package pebblestore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestEncoderMatchesTheStructTags(t *testing.T) {
	c, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 3000 {
		for _, v := range []any{new(job.Job), new(job.State), new(job.Webhook)} {
			fillRandomly(t, rng, reflect.ValueOf(v).Elem(), float64(round%11)/10)
			var got, want bytes.Buffer
			e := encoder{library: c.enc, buf: &got}
			e.record(v)
			if err := errors.Join(e.err, c.enc.MarshalToBuffer(v, &want)); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got.Bytes(), want.Bytes()) {
				t.Fatalf("encode_records.go must list the stored fields of %T and of the structs in it, in order; "+
					"got %d bytes, want %d", v, got.Len(), want.Len())
			}
		}
	}
}

// fillRandomly sets v, and each stored field within it, with the given chance.
func fillRandomly(t *testing.T, rng *rand.Rand, v reflect.Value, chance float64) {
	t.Helper()
	number := rng.Uint64() >> rng.IntN(64)
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Tag.Get("cbor") != "-" {
				fillRandomly(t, rng, value, chance)
			}
		}
	case rng.Float64() >= chance:
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillRandomly(t, rng, v.Elem(), chance)
	case kind == reflect.Slice:
		n := rng.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		fallthrough
	case kind == reflect.Array:
		for i := range v.Len() {
			fillRandomly(t, rng, v.Index(i), chance)
		}
	case kind == reflect.String:
		v.SetString(strings.Repeat("\xff", int(number%300)))
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(number) * int64(1-2*rng.IntN(2)))
	case v.CanUint():
		v.SetUint(number)
	case v.CanFloat():
		v.SetFloat(rng.NormFloat64())
	default:
		t.Fatalf("cannot fill a %s", v.Type())
	}
}
