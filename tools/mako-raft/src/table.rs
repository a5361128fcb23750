//! Aligns rows of text in columns.

/// The column with the index `numeric` is aligned to the right.
pub fn format<const N: usize>(rows: &[[String; N]], numeric: usize) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..N).filter_map(width).collect();
    let cell = |(column, (cell, &width)): (usize, (&String, &usize))| match column == numeric {
        true => format!("{cell:>width$}"),
        false => format!("{cell:<width$}"),
    };
    let line = |row: &[String; N]| {
        let cells: Vec<String> = row.iter().zip(&widths).enumerate().map(cell).collect();
        cells.join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
