//! The rates as bars, each as a multiple of the usual form in Postgres.

use crate::Comparison;
use crate::stores::Form;

/// Returns an SVG image.
pub(crate) fn draw(rows: &[Comparison]) -> String {
    let ratios = rows.iter().flat_map(|row| row.forms.iter().map(|it| it.1.rate() / usual(row)));
    let unit = BAR_WIDTH_MAX / ratios.fold(1.0, f64::max);
    let mut body = String::from(
        "<text x='10' y='22'>Calls a second, scaled to Postgres in each group</text>\n",
    );
    let mut y = 26;
    for row in rows {
        y += 12;
        body += &format!("<text x='10' y='{}'>{}</text>\n", y + 13, row.workload);
        for (name, usage) in &row.forms {
            let (rate, Some(color)) = (usage.rate(), color_of(name)) else { continue };
            let width = (unit * rate / usual(row)).round();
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

fn usual(row: &Comparison) -> f64 {
    let found = row.forms.iter().find(|(form, _)| *form == Form::Postgres);
    found.expect("each row of the chart has that form").1.rate()
}

fn color_of(form: &Form) -> Option<&'static str> {
    match form {
        Form::Quorate => Some("#c8551b"),
        Form::OneCommand => Some("#e8a27c"),
        Form::Postgres => Some("#336791"),
        Form::OneStatement => Some("#9dbbd4"),
        Form::Other(_) => None,
    }
}

const BAR_WIDTH_MAX: f64 = 380.0;
