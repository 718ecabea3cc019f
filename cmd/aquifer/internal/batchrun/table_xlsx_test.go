package batchrun

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

// formattedWorkbook returns a workbook whose column "text" has a number format.
func formattedWorkbook(format string, values ...float64) string {
	book := excelize.NewFile()
	_ = book.SetCellStr("Sheet1", "A1", "text")
	_ = book.SetSheetCol("Sheet1", "A2", &values)
	style, _ := book.NewStyle(&excelize.Style{CustomNumFmt: &format})
	_ = book.SetColStyle("Sheet1", "A", style)
	file, _ := book.WriteToBuffer()
	return file.String()
}

func TestNumbersAreSentAsTheSheetShowsThem(t *testing.T) {
	for _, c := range []struct {
		format string
		value  float64
		want   string
	}{
		{"yyyymmdd", 45366, "20240315"},
		{"0.00", 3.3000000000000003, "3.30"},
		{"0.00_ ", 3.3, "3.30"},
		{"General", 3.3000000000000003, "3.3"},
		{"General", 4006381333931, "4006381333931"},
		{"000", 7, "007"},
	} {
		w := newWorkspace(t, "out.csv")
		w.run(formattedWorkbook(c.format, c.value), c.want)
		w.expect("text", c.want)
	}
}

func TestRowsThatWereSentUnformattedKeepTheirAnswersAndEdits(t *testing.T) {
	for _, keepJournal := range []bool{true, false} {
		w := newWorkspace(t, "out.csv")
		w.run("text\n3.301\n3.302\n3.301\n", "3.301 3.302 3.301") // as an earlier release sent the workbook
		w.edit(func(l []string) { l[0], l[1], l[2], l[3] = l[0]+",mine", l[1]+",a", l[2]+",b", l[3]+",c" })
		if !keepJournal {
			w.removeJournal()
		}
		w.run(formattedWorkbook("0.00", 3.301, 3.302, 3.301, 4), "4.00")
		w.expect("text answer mine", "3.30/3.301/a 3.30/3.302/b 3.30/3.301/c 4.00/4.00/")
		if !strings.Contains(fmt.Sprint(w.notes), "3 of the rows") {
			t.Errorf("got the notes %q", w.notes)
		}
	}
}

func TestEachRowGetsTheValueThatIsMergedBesideIt(t *testing.T) {
	book, _ := excelize.OpenReader(strings.NewReader(formattedWorkbook("0.00", 3.3)))
	_ = book.SetSheetCol("Sheet1", "B1", &[]string{"name", "a", "b", "c", "", "d"})
	_ = book.MergeCell("Sheet1", "A2", "A5")
	_ = book.MergeCell("Sheet1", "B4", "B5") // a tall row
	file, _ := book.WriteToBuffer()
	w := newWorkspace(t, "out.csv")
	w.Prompt.Template = "{name}{text}"
	w.run("text,name\n,b\n", "b") // as an earlier release sent that row
	w.run(file.String(), "a3.30 b3.30 c3.30 d")
}

func TestARowWithANewFormatIsSentAgain(t *testing.T) {
	w := newWorkspace(t, "out.xlsx")
	w.run(formattedWorkbook("0", 45366), "45366")
	w.run(formattedWorkbook("yyyymmdd", 45366), "20240315")
}

func TestAFormatDoesNotRoundTheUsersColumn(t *testing.T) {
	w := newWorkspace(t, "out.xlsx")
	input := formattedWorkbook("0.0", 1)
	w.run(input, "1.0")
	book, err := excelize.OpenFile(w.Output)
	if err != nil {
		t.Fatal(err)
	}
	style, _ := book.GetCellStyle("Sheet1", "A2")
	_ = book.SetSheetCol("Sheet1", "G1", &[]any{"mine", 1.234})
	_ = book.SetColStyle("Sheet1", "G", style)
	_ = book.Save()
	w.run(input, "")
	w.expect("mine", "1.234")
}

// Each fixture has the columns text, sum and empty, with "a", =1+2 and ="". It is named for the program that saved it.
func TestFormulasNeedValues(t *testing.T) {
	fixture := func(program string) string {
		file, err := os.ReadFile("testdata/" + program + ".xlsx")
		if err != nil {
			t.Fatal(err)
		}
		return string(file)
	}
	w := newWorkspace(t, "out.csv")
	w.run(fixture("openpyxl"), "a")
	w.Prompt.Template = "{sum}{empty}"
	_, err := DryRun(t.Context(), optionsFor(t, fixture("openpyxl"), w.Prompt))
	if !strings.Contains(fmt.Sprint(err), `B2 must have a stored value, got only "=1+2"`) {
		t.Errorf("got %v", err)
	}
	if w.run(fixture("xlsxwriter"), "00"); !strings.Contains(fmt.Sprint(w.notes), "B2 is sent as 0") {
		t.Errorf("got the notes %q", w.notes)
	}
	if w.run(fixture("libreoffice"), "3"); w.notes != nil {
		t.Errorf("got the notes %q", w.notes)
	}
}

// farWorkbook returns a workbook with a column "text", in which set has changed a cell of each row in the last column.
func farWorkbook(rows int, set func(book *excelize.File, cell string)) string {
	book, _ := excelize.OpenReader(strings.NewReader(formattedWorkbook("0", make([]float64, rows)...)))
	for line := 2; line <= rows+1; line++ {
		set(book, fmt.Sprint("XFD", line))
	}
	file, _ := book.WriteToBuffer()
	return file.String()
}

func TestEmptyCellsFarFromTheTableAreNotLoaded(t *testing.T) {
	input := farWorkbook(5, func(book *excelize.File, cell string) { _ = book.SetCellStyle("Sheet1", cell, cell, 1) })
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, err := newWorkbookReader(strings.NewReader(input), []string{"text"})
	runtime.ReadMemStats(&after)
	if err != nil || len(r.rows) != 6 {
		t.Fatalf("got %v", err)
	}
	if got := after.TotalAlloc - before.TotalAlloc; got > 5<<20 {
		t.Errorf("five rows took %d bytes", got)
	}
}

func TestAStrayValueIsNamedBeforeAnythingIsSent(t *testing.T) {
	for rows, want := range map[int]string{1: "got 16389; delete", 1100: "a value in XFD2"} {
		input := farWorkbook(rows, func(book *excelize.File, _ string) { _ = book.SetCellStr("Sheet1", "XFD2", "x") })
		o := optionsFor(t, input, summarize)
		o.Output += ".xlsx"
		if _, err := DryRun(t.Context(), o); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%d rows: got %v, want %q", rows, err, want)
		}
	}
}

func TestANoteBesideALongTableDoesNoHarm(t *testing.T) {
	input := farWorkbook(3000, func(book *excelize.File, _ string) { _ = book.SetCellStr("Sheet1", "AMJ3", "a note") })
	if r, err := newWorkbookReader(strings.NewReader(input), []string{"text"}); err != nil || r.unwritable != nil {
		t.Errorf("got %v", err)
	}
}
