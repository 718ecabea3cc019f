package batchrun

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

const (
	shortDate  = "yyyy-mm-dd" // replaces the system's short date, which a file does not state
	textFormat = 49           // the ID of the built-in format @
)

// defaultOperators compare a number with 0 to choose among one, two or three sections without conditions.
var defaultOperators = [][]string{1: {""}, 2: {">=", ""}, 3: {">", "<", ""}}

var (
	formatSections  = regexp.MustCompile(`(?:"[^"]*"|[\\_*].|[^;])*`)
	formatCondition = regexp.MustCompile(`\[([<=>]+) *(-?[\d.]+)\]`)
	// formatGeneral matches a section up to the keyword General or @, which stand for the unformatted number.
	formatGeneral = regexp.MustCompile(`(?i)^((?:"[^"]*"|\\.|[^"\\])*?)(?:General|@)`)
)

// numberFormats shows a workbook's numbers as a spreadsheet does. The library prints one section of a format well, but it ignores
// conditions and the section for zero, so "Yes";"Yes";"No" would always be Yes. The section is therefore chosen here, and printed
// in a scratch workbook.
type numberFormats struct {
	book, scratch *excelize.File
	byStyle       map[int][]formatSection
}

// formatSection is one of the parts that semicolons separate in a number format.
type formatSection struct {
	operator string // such as ">=", or "" for any number
	operand  float64
	style    int // in the scratch workbook
	general  bool
}

func newNumberFormats(book *excelize.File) *numberFormats {
	scratch := excelize.NewFile(excelize.Options{ShortDatePattern: shortDate})
	props, _ := book.GetWorkbookProps() // they say whether dates count from 1904
	_ = scratch.SetWorkbookProps(&props)
	return &numberFormats{book: book, scratch: scratch, byStyle: map[int][]formatSection{}}
}

// show returns the text of a number in a cell with the given style.
func (f *numberFormats) show(style int, n float64) string {
	sections, ok := f.byStyle[style]
	if !ok {
		sections = f.parse(style)
		f.byStyle[style] = sections
	}
	choose := func(n float64) int {
		return slices.IndexFunc(sections, func(s formatSection) bool { return s.accepts(n) })
	}
	i := choose(n)
	if i < 0 {
		return generalNumber(n)
	}
	s := sections[i]
	if n < 0 {
		hasOwnSign := i != choose(0) && i != choose(-n) // only negative numbers get this section
		if hasOwnSign || f.print(s, -n) == f.print(s, 0) {
			n = -n
		}
	}
	if f.hidesFinalFive(s, n) {
		n *= 1 + 1e-14 // 1.005 rounds up, although its binary value is a little smaller
	}
	return f.print(s, n)
}

// parse returns the sections of a style's number format. It returns none for a number without a format.
func (f *numberFormats) parse(id int) (sections []formatSection) {
	style, err := f.book.GetStyle(id)
	switch {
	case err != nil, style.CustomNumFmt == nil && style.NumFmt == 0:
		return nil
	case style.CustomNumFmt == nil:
		builtIn, _ := f.scratch.NewStyle(&excelize.Style{NumFmt: style.NumFmt})
		return []formatSection{{style: builtIn, general: style.NumFmt == textFormat}}
	}
	codes := formatSections.FindAllString(*style.CustomNumFmt, 3) // a fourth is for text
	if last := len(codes) - 1; last > 0 && strings.Contains(codes[last], "@") {
		codes = codes[:last]
	}
	for i, code := range codes {
		s := formatSection{operator: defaultOperators[len(codes)][i], general: formatGeneral.MatchString(code)}
		if m := formatCondition.FindStringSubmatch(code); m != nil {
			s.operator = m[1]
			s.operand, _ = strconv.ParseFloat(m[2], 64)
			code = strings.Replace(code, m[0], "", 1)
		}
		if i == 2 && !strings.ContainsAny(code, "0#") { // the accounting formats pad their dash for zero
			code = strings.ReplaceAll(code, "??", "")
		}
		code = formatGeneral.ReplaceAllString(code, "$1@") // the library drops the text around General
		code = cmp.Or(code, `" "`)                         // an empty section shows nothing
		s.style, _ = f.scratch.NewStyle(&excelize.Style{CustomNumFmt: &code})
		sections = append(sections, s)
	}
	return sections
}

func (s formatSection) accepts(n float64) bool {
	relation := []string{"<", "=", ">"}[cmp.Compare(n, s.operand)+1]
	return s.operator == "" || strings.Contains(s.operator, relation)
}

// hidesFinalFive reports whether the last decimal of n is a 5 that the section rounds away.
func (f *numberFormats) hidesFinalFive(s formatSection, n float64) bool {
	digits, ok := strings.CutSuffix(generalNumber(n), "5")
	if !ok || n == math.Trunc(n) {
		return false
	}
	six, _ := strconv.ParseFloat(digits+"6", 64)
	seven, _ := strconv.ParseFloat(digits+"7", 64)
	return f.print(s, six) == f.print(s, seven)
}

func (f *numberFormats) print(s formatSection, n float64) string {
	const sheet, name = "Sheet1", "A1" // they exist, so nothing fails
	if s.general {
		_ = f.scratch.SetCellStr(sheet, name, generalNumber(n))
	} else {
		_ = f.scratch.SetCellDefault(sheet, name, generalNumber(n))
	}
	_ = f.scratch.SetCellStyle(sheet, name, name, s.style)
	text, _ := f.scratch.GetCellValue(sheet, name)
	return strings.TrimSpace(text)
}

// generalNumber returns a number without a format. What a spreadsheet shows then depends on the column's width, so this keeps all
// digits of an integer, and otherwise the 15 of the formula bar.
func generalNumber(n float64) string {
	if n != math.Trunc(n) {
		n, _ = strconv.ParseFloat(fmt.Sprintf("%.15g", n), 64)
	}
	return strconv.FormatFloat(n, 'f', -1, 64)
}
