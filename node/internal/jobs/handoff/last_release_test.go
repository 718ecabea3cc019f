package handoff

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var update = flag.Bool("update", false, "rewrite "+releasedBatch+" from this tree, which must be that of a release")

// releasedBatch describes the batch of the last release. Each line has a struct, one of its fields, the CBOR tag and the type.
const releasedBatch = "testdata/released_batch.txt"

var (
	// leftOut lists the fields that encodeBatch removes on purpose.
	leftOut = []string{"job.Call.Offer"}
	// needsThisRelease lists the new fields whose jobs the last release must reject. Empty it after a release.
	needsThisRelease = []string{"job.Request.Group", "job.Request.After", "job.Job.Awaits"}
)

const newFieldAdvice = `A node of the last release rejects such a job, so the job cannot move to it during an upgrade. Choose one:
  - If the job is correct without the new field, clear the field in encodeBatch, and add it to leftOut.
  - If only a job that uses a new feature has the field, tag it omitempty, and add it to needsThisRelease. Such a job stays on its node.
    The last release ignores the field in a forwarded request and in a copy in Valkey, so say in the changelog that all nodes must be
    upgraded before clients use the feature.
Do not change the type or the number of a released field. Run -update only for a release.`

func TestLastReleaseDecodesEveryField(t *testing.T) {
	if *update {
		lines := describe(reflect.TypeFor[batch]())
		slices.Sort(lines)
		if err := os.WriteFile(releasedBatch, []byte(strings.Join(slices.Compact(lines), "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(releasedBatch)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	// These are the options of the last release, which must not follow those of newCodec.
	released, err := cbor.DecOptions{
		UTF8: cbor.UTF8DecodeInvalid, DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden,
		TagsMd: cbor.TagsForbidden, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements: 1 << 16, MaxMapPairs: 64, MaxNestedLevels: 8,
	}.DecMode()
	if err != nil {
		t.Fatal(err)
	}
	body, err := testCodec(t).encodeBatch(withoutInheritedKeys(filledWithout(needsThisRelease)))
	if err != nil {
		t.Fatal(err)
	}
	if err := released.Unmarshal(body, reflect.New(typeOf(lines, "handoff.batch")).Interface()); err != nil {
		unknown := slices.DeleteFunc(describe(reflect.TypeFor[batch]()), func(line string) bool { return slices.Contains(lines, line) })
		t.Errorf("the last release cannot decode a job: %v\nIt lacks these fields: %q\n%s", err, unknown, newFieldAdvice)
	}
}

func TestBatchLeavesOutOnlyTheListedFields(t *testing.T) {
	c, work := testCodec(t), filledWithout(nil)
	body, err := c.encodeBatch(work)
	var got batch
	if err == nil {
		err = c.dec.Unmarshal(body, &got)
	}
	if err != nil {
		t.Fatal(err)
	}
	want := filledWithout(leftOut)
	want[0].Job.Request.Call = nil // the receiver derives it
	for i, want := range want {
		if got := got.Work[i]; !reflect.DeepEqual(got, want) {
			t.Errorf("send every field, or add it to leftOut\ngot  %+v %+v\nwant %+v %+v", got.Job, got, want.Job, want)
		}
	}
	if !reflect.DeepEqual(work, filledWithout(nil)) {
		t.Error("encodeBatch has changed the caller's job")
	}
}

func TestEveryFieldOfTheLastReleaseIsDecoded(t *testing.T) {
	text, err := os.ReadFile(releasedBatch)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	sent := reflect.New(typeOf(lines, "handoff.batch"))
	Fill(sent.Elem(), nil)
	body, err := cbor.Marshal(sent.Interface())
	if err == nil {
		err = testCodec(t).dec.Unmarshal(body, new(batch))
	}
	if err != nil {
		t.Errorf("a field that the last release may send must keep its number and type: %v", err)
	}
}

func testCodec(t *testing.T) codec {
	t.Helper()
	c, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// filledWithout returns a queued job and an ended one.
func filledWithout(fields []string) []store.Handed {
	work := make([]store.Handed, 2)
	for i, status := range []job.Status{job.Queued, job.Completed} {
		Fill(reflect.ValueOf(&work[i]).Elem(), fields)
		work[i].State.Status = status
	}
	return work
}

// Fill gives every stored field a value, except those that skip names.
func Fill(v reflect.Value, skip []string) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		Fill(v.Elem(), skip)
	case kind == reflect.Struct:
		for _, f := range storedFields(v.Type()) {
			if !slices.Contains(skip, v.Type().String()+"."+f.Name) {
				Fill(v.FieldByIndex(f.Index), skip)
			}
		}
	case kind == reflect.Slice, kind == reflect.Array:
		if kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		}
		for i := range v.Len() {
			Fill(v.Index(i), skip)
		}
	case kind == reflect.String:
		v.SetString("text\xff")
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	default:
		panic("add a case for " + v.Type().String() + " to Fill, typeName and typeOf")
	}
}

func storedFields(t reflect.Type) (fields []reflect.StructField) {
	for f := range t.Fields() {
		if f.Tag.Get("cbor") != "-" {
			fields = append(fields, f)
		}
	}
	return fields
}

// describe returns the lines of releasedBatch for a type and the structs in it.
func describe(t reflect.Type) (lines []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return describe(t.Elem())
	case reflect.Struct:
		for _, f := range storedFields(t) {
			lines = append(lines, fmt.Sprintf("%s %s %s %s", t, f.Name, f.Tag.Get("cbor"), typeName(f.Type)))
			lines = append(lines, describe(f.Type)...)
		}
		return lines
	default:
		return nil
	}
}

func typeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + typeName(t.Elem())
	case reflect.Slice:
		return "[]" + typeName(t.Elem())
	case reflect.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), typeName(t.Elem()))
	case reflect.Struct:
		return t.String()
	default:
		return t.Kind().String()
	}
}

var arrayName = regexp.MustCompile(`^\[(\d+)\](.+)`)

// typeOf builds the type that typeName has named, from the lines of describe.
func typeOf(lines []string, name string) reflect.Type {
	if elem, ok := strings.CutPrefix(name, "*"); ok {
		return reflect.PointerTo(typeOf(lines, elem))
	}
	if elem, ok := strings.CutPrefix(name, "[]"); ok {
		return reflect.SliceOf(typeOf(lines, elem))
	}
	if m := arrayName.FindStringSubmatch(name); m != nil {
		n, _ := strconv.Atoi(m[1])
		return reflect.ArrayOf(n, typeOf(lines, m[2]))
	}
	for _, basic := range []any{
		false, "", 0, int8(0), int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), uint64(0), float32(0), 0.0,
	} {
		if t := reflect.TypeOf(basic); t.String() == name {
			return t
		}
	}
	var fields []reflect.StructField
	for _, line := range lines {
		if f := strings.Split(line, " "); f[0] == name {
			fields = append(fields, reflect.StructField{Name: f[1], Tag: reflect.StructTag(`cbor:"` + f[2] + `"`), Type: typeOf(lines, f[3])})
		}
	}
	return reflect.StructOf(fields)
}
