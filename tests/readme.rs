//! Checks the manual's generated table of settings.

use mako_raft::config::settings::markdown_table;

fn read(page: &str) -> String {
    let path = harness::repository().join(page);
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{page}: {error}"))
}

#[test]
fn the_table_of_settings_is_the_code_s_own_list() {
    let page = read("docs/configuration.md");
    let (_, rest) = page.split_once("<!-- settings -->\n").expect("the table's begin mark");
    let (table, _) = rest.split_once("<!-- /settings -->").expect("the table's end mark");
    let expected = markdown_table();
    assert!(table == expected, "put this between the marks in docs/configuration.md:\n{expected}");
}
