package batchrun

import (
	"testing"

	"github.com/xuri/excelize/v2"
)

func TestNumberFormats(t *testing.T) {
	const (
		phone = `[<=9999999]###-####;(###) ###-####`
		short = `[>=1000000]0.0,,"M";[>=1000]0.0,"K";0`
	)
	book := excelize.NewFile()
	formats := newNumberFormats(book)
	for _, c := range []struct {
		format string
		value  float64
		want   string
	}{
		{`"Yes";"Yes";"No"`, 0, "No"},
		{`"Yes";"Yes";"No"`, -1, "Yes"},
		{`[=1]"yes";[=0]"no"`, 0, "no"},
		{`[=1]"yes";[=0]"no"`, 2, "2"},
		{phone, 4155551234, "(415) 555-1234"},
		{phone, 5551234, "555-1234"},
		{short, 1500, "1.5K"},
		{short, -5, "-5"},
		{`0.00;(0.00)`, -2, "(2.00)"},
		{`0;-0;;@`, 0, ""},
		{`0.0;@`, -2, "-2.0"},
		{`_(* #,##0_);_(* (#,##0);_(* "-"??_);_(@_)`, 0, "-"},
		{`General" kg"`, -1.25, "-1.25 kg"},
		{`$0.00`, 1.005, "$1.01"},
		{`0.00`, -0.285, "-0.29"},
		{`0.00`, -0.001, "0.00"},
		{`0.##`, 1.5, "1.5"},
		{`hh:mm`, 0.45, "10:48"},
	} {
		style, _ := book.NewStyle(&excelize.Style{CustomNumFmt: &c.format})
		if got := formats.show(style, c.value); got != c.want {
			t.Errorf("%v as %s is %q, want %q", c.value, c.format, got, c.want)
		}
	}
}

func TestDatesMayCountFrom1904(t *testing.T) {
	book := excelize.NewFile()
	_ = book.SetWorkbookProps(&excelize.WorkbookPropsOptions{Date1904: new(true)})
	systemDate, _ := book.NewStyle(&excelize.Style{NumFmt: 14})
	if got := newNumberFormats(book).show(systemDate, 43904); got != "2024-03-15" {
		t.Errorf("got %q", got)
	}
}
