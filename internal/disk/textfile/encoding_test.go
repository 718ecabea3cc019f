package textfile

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func readAs(t *testing.T, name, file string) (string, error) {
	t.Helper()
	var e Encoding
	if err := e.UnmarshalText([]byte(name)); err != nil {
		t.Fatal(err)
	}
	r, _ := NewStrictReader(iotest.OneByteReader(strings.NewReader(file)), e)
	text, err := io.ReadAll(r)
	return string(text), err
}

func TestOtherCodePagesNeedTheirName(t *testing.T) {
	for name, text := range map[string]string{
		"Big5": "很好用", "cp936": "质量很好", "Shift_JIS": "とても良い", "euc_jp": "とても良い", "949": "좋아요", "windows-874": "ดีมาก",
		"cp1250": "Słaba jakość", "ISO-8859-2": "Příliš drahé", "windows-1251": "Очень хорошо", "koi8-r": "Очень хорошо", "cp1253": "Πολύ καλό",
		"cp1254": "Çok kullanışlı", "cp1255": "מצוין", "cp1256": "ممتاز", "cp850": "Qualität", "mac_roman": "qualité",
	} {
		var e Encoding
		_ = e.UnmarshalText([]byte(name))
		file := encoded(e.codePage, "text\n"+text)
		if got, err := readAs(t, name, file); got != "text\n"+text || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
		if !strings.Contains(readTable(file), "line 2 has bytes that are not UTF-8") {
			t.Errorf("%s passes for UTF-8", name)
		}
	}
}

func TestByteOrderMarkOverridesTheNamedEncoding(t *testing.T) {
	for _, file := range []string{ByteOrderMark + "好", "\xff\xfe\x7d\x59"} {
		if got, err := readAs(t, "big5", file); got != "好" || err != nil {
			t.Errorf("%q: got %q, %v", file, got, err)
		}
	}
	if err := new(Encoding).UnmarshalText([]byte("ansi")); err == nil {
		t.Error("an unknown encoding was accepted")
	}
}

func TestInvalidBytesAreReportedWithTheirLine(t *testing.T) {
	for _, c := range []struct {
		encoding, file string
		want           EncodingError
	}{
		{"big5", "a\r\ncaf\xe9\n", EncodingError{Line: 2, Named: true}},
		{"utf-8", "\ufffd\rb\rcaf\xe9\n", EncodingError{Line: 3}},
		{"utf-8", ByteOrderMark + strings.Repeat("好\n", 5000) + "\xe5\xa5", EncodingError{Line: 5001}},
	} {
		if _, err := readAs(t, c.encoding, c.file); !errors.Is(err, c.want) {
			t.Errorf("%.20q: got %v, want %v", c.file, err, c.want)
		}
	}
}

func TestUTF8IsNotReadAsANamedCodePage(t *testing.T) {
	for _, name := range []string{"windows-1252", "gbk"} {
		if got, err := readAs(t, name, strings.Repeat("plain\n", 50_000)+"café\n"); !errors.Is(err, errAlreadyUTF8) {
			t.Errorf("%s: got %d bytes, %v", name, len(got), err)
		}
		if got, err := readAs(t, name, "plain\n"); got != "plain\n" || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
