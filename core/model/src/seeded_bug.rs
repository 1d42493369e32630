//! The macro that plants a bug for the tests to catch.

/// Plants a bug for a test to catch. Without the cargo feature `seeded-bugs` the macro does nothing, so read
/// the surrounding code as if its line were absent. With the feature, `source.has(bug)` says whether a test
/// has enabled the bug.
///
/// - `seeded_bug!(source, Name => action)` performs the action, such as an early `return`.
/// - `seeded_bug!(source, Name => let variable = value)` replaces a variable.
///
/// `Name` is a variant of the `SeededBug` that is in scope, or a path to a variant of another enum.
#[macro_export]
macro_rules! seeded_bug {
    (@enabled $source:expr, $bug:path) => {{
        #[allow(unused_imports)]
        use $crate::SeededBugs as _;
        cfg!(feature = "seeded-bugs") && $source.has($bug)
    }};
    ($source:expr, $bug:ident => $($action:tt)+) => {
        $crate::seeded_bug!($source, SeededBug::$bug => $($action)+);
    };
    ($source:expr, $bug:path => let $variable:ident = $value:expr) => {
        let $variable = if $crate::seeded_bug!(@enabled $source, $bug) { $value } else { $variable };
    };
    ($source:expr, $bug:path => $action:expr) => {
        if $crate::seeded_bug!(@enabled $source, $bug) {
            $action;
        }
    };
}

/// Lets an `Option` be the source of [`seeded_bug!`].
#[doc(hidden)]
pub trait SeededBugs<Bug> {
    fn has(&self, bug: Bug) -> bool;
}

impl<Bug: PartialEq> SeededBugs<Bug> for Option<Bug> {
    fn has(&self, bug: Bug) -> bool {
        *self == Some(bug)
    }
}
