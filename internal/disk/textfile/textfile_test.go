package textfile

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

func encoded(e encoding.Encoding, text string) string {
	text, _ = e.NewEncoder().String(text)
	return text
}

func zipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.String()
}

func TestEncodingsGiveTheSameText(t *testing.T) {
	const want = "café\n\n“€5”\n"
	for name, file := range map[string]string{
		"UTF-8":  want,
		"mark":   ByteOrderMark + want,
		"CR":     strings.ReplaceAll(want, "\n", "\r"),
		"CRLF":   strings.ReplaceAll(want, "\n", "\r\n"),
		"UTF-16": encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), want),
		"gzip":   zipped(encoded(unicode.UTF16(unicode.BigEndian, unicode.UseBOM), want)),
	} {
		if got, err := Decode([]byte(file)); string(got) != want || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestWideTextWithoutAKnownMarkIsRejected(t *testing.T) {
	for _, e := range []encoding.Encoding{
		unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	} {
		if _, err := Decode([]byte(encoded(e, "text"))); !strings.Contains(fmt.Sprint(err), "save the file as UTF-8") {
			t.Errorf("%v: got %v", e, err)
		}
	}
}

func TestValues(t *testing.T) {
	long := `"` + strings.Repeat("x", 2*headBytes) + `"`
	whole := zipped("1\n2\n")
	for name, c := range map[string]struct{ file, want string }{
		"lines":           {"{}\r\rbad\r\ufeff2", "{}||bad|2|EOF"},
		"array":           {" [1, [2]]\n", "1|[2]|EOF"},
		"indented":        {"{\n}{\n}", "{\n}|{\n}|EOF"},
		"wrapped lines":   {"{\"a\":1,\n\"b\":2}\n{}", "{\"a\":1,\n\"b\":2}|{}|EOF"},
		"wrapper":         {`{"v":[0],"jobs":[1,{"jobs":[2]}],"w":{}}` + "\n" + `{"jobs":[3]}`, `1|{"jobs":[2]}|3|EOF`},
		"nested name":     {`{"body":{"jobs":[1]}}`, `{"body":{"jobs":[1]}}|EOF`},
		"mixed wrapper":   {`{"jobs":[1]} {"url":"x"}`, `1|each top-level object must have the array "jobs"`},
		"cut array":       {`{"jobs":[1,`, "1|jsontext: unexpected EOF"},
		"cut gzip":        {whole[:len(whole)-4], "1|2|unexpected EOF"},
		"long line":       {"1\n" + long, "1|the line must have at most 100 bytes"},
		"long array item": {"[1," + long + "]", "1|the value must have at most 100 bytes"},
	} {
		text, err := NewReader(iotest.HalfReader(strings.NewReader(c.file)))
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for values := NewValues(text, 100, "jobs"); err == nil; {
			var value []byte
			if value, err = values.Next(); err == nil {
				got.WriteString(string(value) + "|")
			}
		}
		if got := got.String() + err.Error(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// readTable prints the header, and each row or error with its line.
func readTable(file string) string {
	text, err := NewStrictReader(strings.NewReader(file), Encoding{})
	if err != nil {
		return err.Error()
	}
	table, err := NewTable(text, []string{"text"}, 100)
	if err != nil {
		return err.Error()
	}
	got := strings.Join(table.Header, "|")
	for {
		row, line, err := table.Next()
		switch {
		case errors.Is(err, io.EOF):
			return got
		case err != nil:
			return fmt.Sprintf("%s %d:%v", got, line, err)
		}
		got += fmt.Sprintf(" %d:%s", line, strings.Join(row, "|"))
	}
}

func TestTables(t *testing.T) {
	for name, c := range map[string]struct{ file, want string }{
		"commas":     {"id,text\n007,\"a,\"\"b\"\"\nc\"\n8, d", "id|text 2:007|a,\"b\"\nc 4:8| d"},
		"semicolons": {"sep=;\nid;text\n1,5;a, b", "id|text 3:1,5|a, b"},
		"tabs":       {"id\tn\tText \n1\t\t5\" nail", "id|n|Text  2:1||5\" nail"},
		"spaces":     {"id, text\n1, \"a, b\"", "id|text 2:1|a, b"},
		"title":      {"Export of text, May;;\n;;\nid;text\n\n;\n1;a;\n \n", "id|text 6:1|a"},
		"one column": {"text\na, b; c\n\"d, e\"", "text 2:a, b; c 3:d, e"},
		"short row":  {"text,note\na", "text|note 2:a|"},
	} {
		if got := readTable(c.file); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAmbiguousTablesAreRejected(t *testing.T) {
	for file, want := range map[string]string{
		"":                            "the file is empty",
		"PK\x03\x04":                  "got a workbook",
		"id;body\n1;a":                `the header must have the column "text", got ["id" "body"]`,
		"text,text\na,b":              "got it twice",
		"id,text\n1,a, b":             "2:the row must have the header's 2 fields, got 3",
		"id,text\n1,a\nb":             "3:the row must have the header's 2 fields, got 1",
		"id,text\n1,\"a\n2,b\n":       "2:a field that starts with a quote",
		"id,text\n1,\"a\" b\n2,\"c\"": "2:a field that starts with a quote",
		"id,text\n5\",\"a\n2,b\n":     "2:a field that starts with a quote",
		"id,text\n1,\"" + strings.Repeat("a\n", headBytes): "2:the row must have at most 100 bytes",
		encoded(charmap.Windows1251, "text\nпривет"):       "line 2 has bytes that are not UTF-8",
		encoded(japanese.ShiftJIS, "text\n今日は、世界。"):        "line 2 has bytes that are not UTF-8",
	} {
		if got := readTable(file); !strings.Contains(got, want) {
			t.Errorf("%.30q: got %.200q, want %q", file, got, want)
		}
	}
}
