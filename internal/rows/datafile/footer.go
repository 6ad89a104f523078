package datafile

import (
	"math"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema/typed"
)

func (w *Writer) encodeFooter() ([]byte, error) {
	schema, err := w.schema.MarshalJSON()
	if err != nil {
		return nil, err
	}
	meta := format.FileMetaData{
		Version: 1, NumRows: w.info.Rows,
		Schema:           []format.SchemaElement{{Name: "table", NumChildren: thrift.New(int32(len(w.schema.Fields)))}},
		KeyValueMetadata: []format.KeyValue{{Key: schemaKey, Value: string(schema)}},
		CreatedBy:        "moldau version 1.0.0", // The version of this layout. Java ignores the bounds of strings if it cannot parse it.
	}
	for _, f := range w.schema.Fields {
		meta.Schema = appendElements(meta.Schema, f, format.Optional)
	}
	leaves := w.schema.Leaves()
	for range leaves {
		meta.ColumnOrders = append(meta.ColumnOrders, format.ColumnOrder{Value: &format.TypeDefinedOrder{}})
	}
	for n, g := range w.groups {
		rg := format.RowGroup{NumRows: g.rows, FileOffset: g.chunks[0].offset, Ordinal: int16(n), Columns: make([]format.ColumnChunk, len(leaves))}
		for i, ch := range g.chunks {
			rg.TotalByteSize, rg.TotalCompressedSize = rg.TotalByteSize+ch.plainBytes, rg.TotalCompressedSize+ch.bytes
			rg.Columns[i].MetaData = format.ColumnMetaData{
				Type: physicalType(leaves[i].Field), PathInSchema: leaves[i].Path, Codec: format.Zstd, Encoding: []format.Encoding{format.Plain, format.RLE},
				NumValues: ch.entries, TotalUncompressedSize: ch.plainBytes, TotalCompressedSize: ch.bytes, DataPageOffset: ch.offset,
				Statistics: format.Statistics{NullCount: ch.nulls, MinValue: ch.lower, MaxValue: ch.upper},
			}
		}
		meta.RowGroups = append(meta.RowGroups, rg)
	}
	return thrift.Marshal(new(thrift.CompactProtocol), &meta)
}

// physicalType returns the Parquet type that stores the field, as appendix A of Iceberg's specification prescribes.
func physicalType(f *columns.Field) format.Type {
	switch width := storedWidth(f); {
	case f.Kind == typed.Boolean:
		return format.Boolean
	case f.Kind == typed.Float:
		return format.Float
	case f.Kind == typed.Double:
		return format.Double
	case width == 0:
		return format.ByteArray
	case f.Precision > maxLongDigits:
		return format.FixedLenByteArray
	case width == 4:
		return format.Int32
	}
	return format.Int64
}

// Parquet stores a decimal of up to maxIntDigits digits as an INT32, and one of up to maxLongDigits as an INT64.
const maxIntDigits, maxLongDigits = 9, 18

// storedWidth returns how many bytes a value of the field takes in a Parquet file, or 0 if the size varies.
func storedWidth(f *columns.Field) int {
	switch {
	case f.Kind != typed.Decimal:
		return columns.Width(f.Kind)
	case f.Precision <= maxIntDigits:
		return 4
	case f.Precision <= maxLongDigits:
		return 8
	}
	return int(math.Ceil((float64(f.Precision)*math.Log2(10) + 1) / 8))
}

// appendElements appends the Parquet schema elements of a field and of the fields nested in it. An annotated element gets both
// a LogicalType and the deprecated ConvertedType, because Spark needs the ConvertedType.
func appendElements(dst []format.SchemaElement, f *columns.Field, repetition format.FieldRepetitionType) []format.SchemaElement {
	e := format.SchemaElement{Name: f.Name, FieldID: f.ID, RepetitionType: thrift.New(repetition)}
	annotate := func(logical format.LogicalTypeValue, converted deprecated.ConvertedType) {
		e.LogicalType.Value, e.ConvertedType = logical, thrift.New(converted)
	}
	switch f.Kind {
	case typed.String:
		annotate(&format.StringType{}, deprecated.UTF8)
	case typed.Date:
		annotate(&format.DateType{}, deprecated.Date)
	case typed.Timestamp, typed.TimestampTZ:
		micros := format.TimeUnit{Value: &format.MicroSeconds{}}
		annotate(&format.TimestampType{IsAdjustedToUTC: f.Kind == typed.TimestampTZ, Unit: micros}, deprecated.TimestampMicros)
	case typed.Decimal:
		annotate(&format.DecimalType{Precision: int32(f.Precision), Scale: int32(f.Scale)}, deprecated.Decimal)
		e.Precision, e.Scale = thrift.New(int32(f.Precision)), thrift.New(int32(f.Scale))
	case typed.List:
		annotate(&format.ListType{}, deprecated.List)
	case typed.Map:
		annotate(&format.MapType{}, deprecated.Map)
	}
	switch parts := thrift.New(int32(len(f.Fields))); f.Kind {
	case typed.Struct:
		e.NumChildren = parts
		dst = append(dst, e)
	case typed.List, typed.Map:
		e.NumChildren = thrift.New[int32](1)
		entry := format.SchemaElement{Name: "list", RepetitionType: thrift.New(format.Repeated), NumChildren: parts}
		if f.Kind == typed.Map {
			entry.Name = "key_value"
			return appendElements(appendElements(append(dst, e, entry), f.Fields[0], format.Required), f.Fields[1], format.Optional)
		}
		dst = append(dst, e, entry)
	default:
		if e.Type = thrift.New(physicalType(f)); physicalType(f) == format.FixedLenByteArray {
			e.TypeLength = thrift.New(int32(storedWidth(f)))
		}
		dst = append(dst, e)
	}
	for _, part := range f.Fields {
		dst = appendElements(dst, part, format.Optional)
	}
	return dst
}
