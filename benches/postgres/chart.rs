//! The rates as bars, each as a multiple of the usual form in Postgres.

use crate::Comparison;

/// Returns an SVG image.
pub(crate) fn draw(rows: &[Comparison]) -> String {
    let rates = |row: &Comparison| [Some(row.quorate), Some(row.postgres), row.one_statement];
    let ratios = rows.iter().flat_map(|row| rates(row).map(|it| it.unwrap_or(0.0) / row.postgres));
    let unit = BAR_WIDTH_MAX / ratios.fold(1.0, f64::max);
    let mut body = String::from(
        "<text x='10' y='22'>Calls a second, scaled to Postgres in each group</text>\n",
    );
    let mut y = 26;
    for row in rows {
        y += 12;
        body += &format!("<text x='10' y='{}'>{}</text>\n", y + 13, row.workload);
        for (rate, (name, color)) in rates(row).into_iter().zip(SERIES) {
            let Some(rate) = rate else { continue };
            let width = (unit * rate / row.postgres).round();
            body += &format!("<rect x='170' y='{y}' width='{width}' height='16' fill='{color}'/>");
            body +=
                &format!("<text x='{}' y='{}'>{rate:.0} {name}</text>\n", width + 176.0, y + 13);
            y += 18;
        }
    }
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='780' height='{}' font-size='13' \
         font-family='sans-serif'>\n<rect width='100%' height='100%' fill='white'/>\n\
         {body}</svg>\n",
        y + 10
    )
}

const BAR_WIDTH_MAX: f64 = 380.0;
const SERIES: [(&str, &str); 3] =
    [("Quorate", "#c8551b"), ("Postgres", "#336791"), ("Postgres, one statement", "#9dbbd4")];
