package textfile

import (
	"io"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
)

func readAs(t *testing.T, name, file string) (string, error) {
	t.Helper()
	var e Encoding
	if err := e.UnmarshalText([]byte(name)); err != nil {
		t.Fatal(err)
	}
	r, _ := e.NewReader(strings.NewReader(file))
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
		if !strings.Contains(readTable(file), "--encoding") {
			t.Errorf("%s passes for Windows-1252", name)
		}
	}
}

func TestAnotherCodePageIsFoundAtTheEndOfALongFile(t *testing.T) {
	if file := "text\n" + strings.Repeat(strings.Repeat(" ", 64)+"\n", headBytes/64) + "\xab\xdc\xa6\x6e"; !strings.Contains(readTable(file), "--encoding") {
		t.Error("Big5 passes for Windows-1252")
	}
}

func TestWesternTextIsReadWithoutAName(t *testing.T) {
	for _, text := range []string{
		"„Fuß“ und Größe", "«\u00a0été\u00a0» à l’hôtel", "¿Qué? ¡Sí! 1ª nº 3", "informações", "Það þýðir", "col·lecció", "hyvää yötä",
		"20°C ±2 5µm 3m² ½kg 4×4 £5m €3 §2 ©Acme", "NESCAFÉ® it´s so—so…ok", "na hÉireann", "Müller-Sørensen", "£££ ¥¥¥",
		"NºCliente MªJosé 1ºandar £bn", "Malmö–København",
	} {
		if got := readTable(encoded(charmap.Windows1252, "text\n"+text)); got != "text 2:"+text {
			t.Errorf("%s: got %q", text, got)
		}
	}
}

func TestLongTextMayHaveOneTermWithASign(t *testing.T) {
	for last, accepted := range map[string]bool{"mean\xb1SD": true, "S\xb3aba": false, "\xab\xdc\xa6\x6e": false} {
		if _, err := (Encoding{}).Decode([]byte(strings.Repeat("the mean\xb1SD of\n", 40) + last)); (err == nil) != accepted {
			t.Errorf("%q: %v", last, err)
		}
	}
}

func TestNamedEncodingYieldsToUnicodeAndRejectsInvalidBytes(t *testing.T) {
	for _, file := range []string{ByteOrderMark + "好", "品質非常好"} {
		if got, _ := readAs(t, "big5", file); got != strings.TrimPrefix(file, ByteOrderMark) {
			t.Errorf("%s: got %q", file, got)
		}
	}
	if got, _ := readAs(t, "windows-1252", "café"); got != "café" {
		t.Errorf("UTF-8 with one accent: got %q", got)
	}
	if _, err := readAs(t, "big5", "caf\xe9\n"); err == nil {
		t.Error("invalid Big5 was read")
	}
	if err := new(Encoding).UnmarshalText([]byte("ansi")); err == nil {
		t.Error("an unknown encoding was accepted")
	}
}
